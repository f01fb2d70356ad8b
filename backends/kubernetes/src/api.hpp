// Sends requests to the API server with the present credentials, and turns refusals into errors.
#pragma once

#include <array>
#include <memory>
#include <string>

#include "access.hpp"
#include "os/file_descriptor.hpp"
#include "spilo/core/json.hpp"

namespace spilo::kubernetes {

class Api {
 public:
  Api(const boost::asio::any_io_executor& executor, Clock& clock, Access access);

  // `path` is below /api/v1/. A PATCH is a JSON merge patch. Errors besides those of HttpClient:
  //   not_found         404
  //   conflict          409: the object has another resourceVersion, or exists already
  //   denied            401, 403
  //   invalid_argument  400, 413, 422
  //   unavailable       429 until the deadline; a read with any other status
  //   ambiguous         a write with any other status
  Async<json::Value> call(std::string method,
                          std::string path,
                          json::Value body,
                          TimePoint deadline);
  Async<json::Value> get(std::string path, TimePoint deadline) {
    return call("GET", std::move(path), json::Value(), deadline);
  }
  Async<std::unique_ptr<net::LineStream>> watch(std::string path, TimePoint deadline);
  void use_credentials(Access access);
  // call() and watch() do this themselves.
  Async<void> update_credentials(TimePoint deadline);

 private:
  Result<void> use_certificates();
  net::HttpRequest request_for(const std::string& method,
                               const std::string& path,
                               const json::Value& body) const;

  Clock& clock_;
  Access access_;  // with the latest token and certificate
  net::HttpClient http_;
  TimePoint credentials_until_ = TimePoint::min();
  bool has_certificates_ = false;
  // HttpClient reads certificates from files. These files exist only in memory.
  std::array<FileDescriptor, 3> certificate_files_;
};

}  // namespace spilo::kubernetes
