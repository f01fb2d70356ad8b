// Serves the status page below /status/, and passes all other requests on to the REST interface.
#pragma once

#include <functional>
#include <memory>

#include "net/http.hpp"
#include "rest/http_server.hpp"
#include "runtime/call_set.hpp"
#include "runtime/status_board.hpp"

namespace spilo::page {

class Survey;

// The page starts its questions to the members in `calls`, and must outlive these calls.
class StatusPage final : public rest::HttpHandler {
 public:
  StatusPage(boost::asio::any_io_executor executor,
             Clock& clock,
             const StatusBoard& board,
             rest::HttpHandler& api,
             CallSet& calls,
             net::HttpClientOptions members);
  ~StatusPage() override;

  // The access rules of the REST interface apply.
  boost::asio::awaitable<net::HttpResponse> admit(rest::Request head) override;
  boost::asio::awaitable<net::HttpResponse> handle(rest::Request request) override;
  void reconfigure(net::HttpClientOptions members);

  std::function<json::Value()> events;  // for the overview; may be empty

 private:
  boost::asio::awaitable<net::HttpResponse> serve(std::string path);
  Async<net::HttpResponse> get(NodeName name,
                               std::string api_url,
                               std::string target,
                               TimePoint deadline);

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  const StatusBoard& board_;
  rest::HttpHandler& api_;
  net::HttpClientOptions options_;
  // A client of its own leaves the open connections of the elections alone. Null until it is needed.
  std::unique_ptr<net::HttpClient> client_;
  std::unique_ptr<Survey> survey_;
  std::string overview_;  // all browsers share this text
  std::uint64_t overview_version_ = 0;
};

}  // namespace spilo::page
