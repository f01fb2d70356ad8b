// Reads the bodies of requests, and makes plain answers. Private to rest/.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "ha/facts.hpp"
#include "rest/http_server.hpp"
#include "runtime/operations.hpp"
#include "spilo/core/json.hpp"

namespace spilo::rest {

// Adds the reason of a refusal or a failure. Without `cause`, status and code tell it.
void add_error_header(net::HttpHeaders& headers,
                      int status,
                      ReplyCode code,
                      std::optional<Reason> cause = {});

net::HttpResponse text_reply(int status, std::string sentence, std::optional<Reason> cause = {});
// The answer to an operator's request, with its code and its reason in headers.
net::HttpResponse outcome_reply(const OperationResult& outcome);
net::HttpResponse json_reply(int status,
                             const json::Value& value,
                             std::optional<Reason> cause = {});
// A small HTML page like the one that Patroni sends for errors.
net::HttpResponse error_page(int status, std::string sentence, std::optional<Reason> cause = {});

// Makes a text suitable for an HTTP header: replaces control characters, and limits the length.
std::string header_text(std::string_view text);

// The JSON object in the body of a request. If the body is unusable, the answer that refuses the
// request.
class Body {
 public:
  enum class Rule {
    required,  // an object that is not empty
    optional,  // nothing, or an object
  };
  explicit Body(json::Value document) : document_(std::move(document)) {}
  explicit Body(net::HttpResponse refusal) : refusal_(std::move(refusal)) {}
  bool refused() const noexcept { return refusal_.status() != 0; }
  net::HttpResponse take_refusal() { return std::move(refusal_); }
  const json::Value& document() const noexcept { return document_; }

 private:
  json::Value document_ = json::Value::object();
  net::HttpResponse refusal_;
};

Body read_body(const Request& request, Body::Rule rule);

// Reads the filters of POST /restart into `order`. If one of them is invalid, returns the answer
// that refuses the request.
std::optional<OperationResult> read_restart(const json::Value& document,
                                            WallTime now,
                                            ha::OperatorRequest& order);

// Refuses the keys `no_terminate`, `spare_ddl` and `terminate` unless they are true or false.
std::optional<OperationResult> problem_of_hold(const json::Value& document);

}  // namespace spilo::rest
