#include "zk_ensemble.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <string_view>

namespace spilo::zookeeper {
namespace {

// The C client writes an IPv6 address with or without brackets, depending on its version.
bool is_named(const Server& server, std::string text) {
  std::erase_if(text, [](char c) { return c == '[' || c == ']'; });
  return text == fmt::format("{}:{}", server.host, server.port);
}

}  // namespace

// The command `srvr` is always in the whitelist of a server. A server that serves no clients at the
// moment does not tell its mode.
Async<Ensemble::Mode> Ensemble::mode_of(Server server, TimePoint deadline) {
  const auto answer = co_await ask_server(executor_, clock_, std::move(server), "srvr", deadline);
  if (answer.has_error() && answer.error().is(errc::cancelled)) co_return answer.error();
  const auto says = [&](std::string_view mode) {
    return answer.has_value() && answer->contains(fmt::format("Mode: {}\n", mode));
  };
  if (says("standalone")) co_return Mode::standalone;
  if (!says("leader") && !says("follower") && !says("observer")) co_return Mode::unknown;
  seen_ = true;
  co_return Mode::in_ensemble;
}

Async<bool> Ensemble::accepts(std::string server, std::vector<Server> all, TimePoint deadline) {
  const auto found =
      std::ranges::find_if(all, [&](const Server& s) { return is_named(s, server); });
  if (found == all.end()) co_return true;
  const Server asked = *found;
  all.erase(found);
  const auto mode = co_await mode_of(asked, deadline);
  if (mode.has_error()) co_return mode.error();
  if (*mode != Mode::standalone) co_return true;
  // The other servers may be away, so most of the time is left to the caller.
  const auto until = share_of(clock_, deadline, 3);
  // That time is too short for a distant server. So each later check asks only one server, in turn,
  // and waits longer.
  if (is_unsure() && !all.empty()) {
    const Server next = all[turn_++ % all.size()];
    const auto other = co_await mode_of(next, deadline - (deadline - clock_.now()) / 4);
    if (other.has_error()) co_return other.error();
  }
  for (std::size_t i = 0; i < all.size() && !seen_ && !met_standalone_; ++i) {
    const auto other = co_await mode_of(all[i], share_of(clock_, until, all.size() - i));
    if (other.has_error()) co_return other.error();
  }
  met_standalone_ = true;
  single_ = !seen_ && all.empty();
  if (seen_) refused_.insert(to_text({asked}));
  co_return !seen_;
}

Async<std::vector<Server>> Ensemble::usable(std::vector<Server> all, TimePoint deadline) {
  std::vector<Server> out;
  std::set<std::string> still_refused;
  for (const auto& server : all) {
    const auto text = to_text({server});
    if (refused_.contains(text)) {
      const auto mode = co_await mode_of(server, share_of(clock_, deadline, refused_.size()));
      if (mode.has_error()) co_return mode.error();
      if (*mode != Mode::in_ensemble) {
        still_refused.insert(text);
        continue;
      }
    }
    out.push_back(server);
  }
  refused_ = std::move(still_refused);
  if (out.empty())
    co_return Error(errc::unavailable,
                    "every server in `hosts` has left the ensemble and runs standalone. If one of "
                    "them has replaced the ensemble, list only that one, and restart this agent");
  co_return out;
}

}  // namespace spilo::zookeeper
