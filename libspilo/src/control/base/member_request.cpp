#include "control/base/member_request.hpp"

#include <fmt/format.h>

#include "control/base/member_word.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

Report unanswered(const std::string& action, const Member& member, const Error& error) {
  const bool certain = is_certain(error);
  auto text =
      fmt::format("Failed: {} for member {}: {}{}",
                  action,
                  member.name.str(),
                  error.text(),
                  certain ? ". Is its daemon running?"
                          : ". The request may still take effect: check with `spiloctl list`.");
  return {certain ? Exit::error : Exit::unknown, std::move(text), {}, reason_of_member(error)};
}

Report declined(const Caller& caller,
                const std::string& action,
                const Member& member,
                const Answer& answer) {
  auto text = fmt::format("Failed: {} for member {}, status code={}, ({})",
                          action,
                          member.name.str(),
                          answer.status,
                          brief(answer));
  return refusal_of(exit_of_refusal(caller, answer), std::move(text), answer);
}

Result<Answer> ask_member(Cluster& cluster,
                          const Member& member,
                          const char* method,
                          const char* path,
                          const json::Value& body,
                          Duration limit) {
  auto& caller = cluster.caller();
  const auto* object = body.as_object();
  const bool empty = object == nullptr || object->empty();
  return caller.wait(cluster.call(member.api_url,
                                  method,
                                  path,
                                  empty ? std::string() : json::dump(body, json::Style::spaced),
                                  caller.in(limit),
                                  member.name));
}

json::Value status_of(Cluster& cluster, const Member& member) {
  return status_in(ask_member(cluster, member, "GET", "/patroni", {}, 2s));
}

}  // namespace spilo::control
