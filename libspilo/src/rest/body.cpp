#include "body.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/algorithm/string/replace.hpp>

#include "model/dynamic_config.hpp"
#include "spilo/expected.hpp"

namespace spilo::rest {
namespace {

std::string html_escaped(std::string text) {
  boost::replace_all(text, "&", "&amp;");
  boost::replace_all(text, "<", "&lt;");
  boost::replace_all(text, ">", "&gt;");
  return text;
}

bool is_version(const std::string& text) {
  int dots = 0;
  bool digit = false;
  for (const char c : text) {
    if (c == '.') {
      if (!digit || ++dots > 2) return false;
      digit = false;
      continue;
    }
    if (c < '0' || c > '9') return false;
    digit = true;
  }
  return digit;
}

std::optional<OperationResult> wrong_type(const char* key,
                                          const char* wanted,
                                          const json::Value& value) {
  return OperationResult(400, fmt::format("{} must be {}, not {}", key, wanted, json::dump(value)));
}

std::optional<OperationResult> read_filters(const json::Value& document,
                                            ha::OperatorRequest& order) {
  if (const auto* role = document.find("role"); role != nullptr) {
    static constexpr std::array<std::string_view, 3> roles = {
        "primary", "replica", "standby_leader"};
    const auto* text = role->as_string();
    // Up to Patroni 3 a primary could also be called `master`. Old scripts still use this name.
    order.role = text == nullptr ? "" : *text == "master" ? "primary" : *text;
    if (!std::ranges::contains(roles, order.role))
      return wrong_type("role", "primary, replica or standby_leader", *role);
  }
  if (const auto* version = document.find("postgres_version"); version != nullptr) {
    const auto* text = version->as_string();
    if (text == nullptr || !is_version(*text))
      return wrong_type("postgres_version", "a version such as \"15.4\"", *version);
    order.postgres_version = *text;
  }
  if (const auto* timeout = document.find("timeout"); timeout != nullptr) {
    const auto duration = parse_duration(*timeout);
    if (!duration || *duration <= Duration::zero())
      return wrong_type("timeout", "a positive number of seconds", *timeout);
    order.timeout = *duration;
  }
  // In Patroni the filter `restart_pending` applies if the key exists, whatever its value. Here
  // `false` and `null` switch it off.
  if (const auto* pending = document.find("restart_pending"); pending != nullptr)
    order.restart_pending = !pending->is_null() && parse_switch(*pending).value_or(true);
  return std::nullopt;
}

}  // namespace

void add_error_header(net::HttpHeaders& headers,
                      int status,
                      ReplyCode code,
                      std::optional<Reason> cause) {
  if (status < 400 && code != ReplyCode::other_leader) return;
  headers.emplace_back(reply_error_header, to_text(cause.value_or(reason_of_reply(status, code))));
}

net::HttpResponse text_reply(int status, std::string sentence, std::optional<Reason> cause) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", "text/html");
  add_error_header(headers, status, code_of_status(status), cause);
  return net::HttpResponse(status, std::move(headers), std::move(sentence));
}

net::HttpResponse outcome_reply(const OperationResult& outcome) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", "text/html");
  headers.emplace_back(reply_code_header, to_text(outcome.code));
  add_error_header(headers, outcome.status, outcome.code, outcome.cause);
  if (!outcome.reason.empty()) headers.emplace_back("X-Spilo-Reason", header_text(outcome.reason));
  return net::HttpResponse(outcome.status, std::move(headers), outcome.text);
}

net::HttpResponse json_reply(int status, const json::Value& value, std::optional<Reason> cause) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", "application/json");
  if (cause) add_error_header(headers, status, code_of_status(status), cause);
  return net::HttpResponse(status, std::move(headers), json::dump(value, json::Style::spaced));
}

net::HttpResponse error_page(int status, std::string sentence, std::optional<Reason> cause) {
  net::HttpHeaders headers;
  headers.emplace_back("Content-Type", "text/html;charset=utf-8");
  add_error_header(headers, status, code_of_status(status), cause);
  auto page = fmt::format(
      "<!DOCTYPE HTML>\n<html><head><title>Error {0}</title></head>\n"
      "<body><h1>Error {0}</h1><p>{1}.</p></body></html>\n",
      status,
      html_escaped(sentence));
  return net::HttpResponse(status, std::move(headers), std::move(page));
}

std::string header_text(std::string_view text) {
  constexpr std::size_t bytes_max = 500;
  std::string out;
  for (const char c : text.substr(0, bytes_max)) {
    const auto code = static_cast<unsigned char>(c);
    out += code < 0x20 || code == 0x7F ? ' ' : c;
  }
  // The text might have been cut in the middle of a UTF-8 character. Remove the incomplete
  // character.
  return out.substr(0, json::first_bad_utf8(out));
}

Body read_body(const Request& request, Body::Rule rule) {
  const bool required = rule == Body::Rule::required;
  if (required && !request.has_header("Content-Length") && !request.has_header("Transfer-Encoding"))
    return Body(error_page(411, "a JSON object is expected, with its Content-Length"));
  if (request.body().empty()) {
    if (required) return Body(error_page(400, "the body is empty, a JSON object is expected"));
    return Body(json::Value::object());
  }
  auto document = json::parse(request.body());
  if (!document)
    return Body(error_page(400, fmt::format("the body is {}", document.error().detail())));
  const auto* object = document->as_object();
  if (object == nullptr)
    return Body(error_page(
        400, fmt::format("a JSON object is expected, this is: {}", document->type_name())));
  if (required && object->empty()) return Body(error_page(400, "the JSON object is empty"));
  return Body(std::move(*document));
}

std::optional<OperationResult> problem_of_hold(const json::Value& document) {
  for (const char* key : {"no_terminate", "spare_ddl", "terminate"})
    if (const auto* flag = document.find(key);
        flag != nullptr && !flag->is_null() && !flag->is_bool())
      return OperationResult(
          400, fmt::format("{} must be true or false, not {}", key, flag->type_name()));
  return std::nullopt;
}

std::optional<OperationResult> read_restart(const json::Value& document,
                                            WallTime now,
                                            ha::OperatorRequest& order) {
  static constexpr std::array<std::string_view, 7> known = {"schedule",
                                                            "role",
                                                            "postgres_version",
                                                            "timeout",
                                                            "restart_pending",
                                                            "no_terminate",
                                                            "spare_ddl"};
  for (const auto& [key, value] : *document.as_object())
    if (!std::ranges::contains(known, key))
      return OperationResult(400, fmt::format("Unknown filter for the scheduled restart: {}", key));
  auto problem = read_filters(document, order);
  if (!problem) problem = problem_of_hold(document);
  if (problem) return problem;
  // A restart that spares no work is what --terminate sends.
  order.hold =
      ha::hold_mode(document.get_bool("no_terminate"), document.get_bool("spare_ddl"), true);
  if (const auto* schedule = document.find("schedule");
      schedule != nullptr && !schedule->is_null()) {
    const auto* text = schedule->as_string();
    if (text == nullptr) return wrong_type("schedule", "a time such as ISO 8601", *schedule);
    WallTime at{};
    problem = parse_schedule(*text, now, "restart", at);
    if (problem) return problem;
    order.schedule = at;
  }
  return std::nullopt;
}

}  // namespace spilo::rest
