// Keeps the list of etcd's members, from the configuration, the SRV records and etcd itself.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "etcd_members.hpp"
#include "srv_lookup.hpp"

namespace spilo::etcd {
namespace asio = boost::asio;
namespace {

using namespace std::chrono_literals;

constexpr auto look_up_pause = 2s;    // between two lookups
constexpr auto look_up_every = 5min;  // while no member fails
constexpr auto learn_pause = 10s;     // after a failed update, and after a change of the list
constexpr auto learn_limit = 2s;
constexpr auto refused_pause = 5min;  // after etcd has refused to tell the list
// No etcd cluster has so many members. A longer list does not come from etcd.
constexpr std::size_t members_max = 64;

// True for an address that only programs on the same machine can use.
bool is_loopback(const std::string& host) {
  return host == "localhost" || host.starts_with("127.") || host == "::1";
}

// True for addresses such as 0.0.0.0, on which a server listens on all interfaces. A client can't
// connect to them.
bool is_unspecified(const std::string& host) {
  return host.empty() || host == "0.0.0.0" || host == "::";
}

}  // namespace

MemberPtr Members::member_at(const net::Url& url) {
  const auto origin = url.origin();
  for (const auto& member : members_)
    if (member->url.origin() == origin) return member;
  members_.push_back(std::make_shared<Member>(url));
  return members_.back();
}

void Members::drop_unnamed() {
  std::erase_if(members_, [](const auto& member) {
    return !member->configured && !member->published && !member->listed;
  });
  if (std::ranges::contains(members_, current_)) return;
  current_ = nullptr;
  if (!members_.empty()) current_ = members_[chance(members_.size())];
}

// ---- SRV records -------------------------------------------------------------------------------

// Takes over the members from SRV records. `best` is the number of URLs with the best priority,
// which come first in `urls`. This node begins at a random one of these.
void Members::adopt_published(const std::vector<net::Url>& urls, std::size_t best) {
  const bool first = current_ == nullptr;
  for (const auto& member : members_) member->published = false;
  for (const auto& url : urls) {
    if (members_.size() >= members_max) break;
    member_at(url)->published = true;
  }
  drop_unnamed();
  if (first && best > 0) current_ = member_at(urls[chance(best)]);
}

// The SRV names _etcd-server-ssl and _etcd-server lead to the addresses at which members talk to
// each other. The page /members at these addresses lists the addresses for clients.
Async<std::vector<net::Url>> Members::ask_peers(std::vector<net::Url> peers, TimePoint deadline) {
  Error last(errc::unavailable, "etcd: no peer is published");
  for (std::size_t i = 0; i < peers.size(); ++i) {
    const auto& peer = peers[i];
    const auto now = clock_.now();
    const auto share = now + (deadline - now) / static_cast<std::int64_t>(peers.size() - i);
    const auto response = co_await http_.request(peer, net::HttpRequest("GET", "/members"), share);
    if (response.has_error()) {
      last = response.error().in("etcd");
      if (last.is(errc::cancelled)) co_return last;
      continue;
    }
    std::vector<net::Url> found;
    for (const auto& member : wire::parse_peer_members(response->body()))
      for (const auto& text : member.client_urls) {
        auto url = net::Url::parse(text);
        if (url.has_value() && !is_unspecified(url->host())) found.push_back(std::move(*url));
      }
    if (!found.empty()) co_return found;
    last = Error(errc::unavailable,
                 fmt::format("etcd {}: /members (status {}) lists no member with a client URL",
                             peer.origin(),
                             response->status()));
  }
  co_return last;
}

Async<void> Members::look_up(TimePoint deadline) {
  if (options_.srv.empty() || looking_up_ || clock_.now() < look_up_at_)
    co_return boost::system::in_place_value;
  looking_up_ = true;
  look_up_at_ = clock_.now() + look_up_pause;
  const auto records = co_await find_srv(
      executor_, clock_, options_.srv, options_.srv_suffix, options_.name_server, deadline);
  Result<std::vector<net::Url>> found = std::vector<net::Url>();
  std::size_t best = 0;
  if (records.has_error()) {
    found = records.error().in("etcd");
  } else {
    for (const auto& target : records->targets) {
      found->push_back(net::Url(target.host, target.port, records->tls));
      if (target.priority == records->targets.front().priority) ++best;
    }
    if (records->peers) {
      auto peers = std::move(*found);
      found = co_await ask_peers(std::move(peers), deadline);
      best = found.has_value() ? found->size() : 0;
    }
  }
  looking_up_ = false;
  if (found.has_error()) {
    options_.logger.warning("{}", found.error().text());
    co_return found.error();
  }
  options_.logger.debug("etcd: {} names {} members", records->name, found->size());
  adopt_published(*found, std::min(best, members_max));
  co_return boost::system::in_place_value;
}

// ---- the cluster's own list --------------------------------------------------------------------

bool Members::is_usable(const net::Url& url) const {
  if (is_unspecified(url.host())) return false;
  bool named_loopback = false;
  bool named_tls = false;
  for (const auto& member : members_)
    if (member->configured || member->published) {
      named_loopback = named_loopback || is_loopback(member->url.host());
      named_tls = named_tls || member->url.tls();
    }
  if (is_loopback(url.host()) && !named_loopback) return false;
  // If an endpoint uses https, don't use http addresses from the cluster's list. The client would
  // send its password unencrypted.
  return url.tls() || !named_tls;
}

bool Members::adopt_listed(const std::vector<wire::MemberInfo>& list) {
  const auto before = members_;
  voters_.clear();
  for (const auto& info : list)
    if (!info.learner) voters_.insert(info.id);
  for (const auto& member : members_) member->listed = false;
  for (const auto& info : list) {
    // The member may be known already under another address. An address from the configuration or
    // an SRV record is kept. An address from an earlier list is replaced by the new one.
    const auto is_it = [&](const MemberPtr& member) {
      return info.id != 0 && member->id == info.id;
    };
    const auto is_named = [&](const MemberPtr& member) {
      return is_it(member) && (member->configured || member->published);
    };
    auto found = std::ranges::find_if(members_, is_named);
    if (found == members_.end()) found = std::ranges::find_if(members_, is_it);
    if (found != members_.end()) {
      (*found)->learner = info.learner;
      (*found)->listed = true;
      if (current_ && is_it(current_)) current_ = *found;
      continue;
    }
    for (const auto& text : info.client_urls) {
      if (info.learner || members_.size() >= members_max) break;
      const auto url = net::Url::parse(text);
      if (url.has_error() || !is_usable(*url)) continue;
      member_at(*url)->listed = true;
      break;
    }
  }
  drop_unnamed();
  return members_ != before;
}

// All calls go to one member, so this client does not notice that the others are replaced. If it
// has not learned of a new member before all old ones are gone, it never finds one. So it also
// keeps an idle connection to another member. When this connection ends, the list is read again.
asio::awaitable<void> Members::watch_another() {
  another_.reset();
  for (const auto& member : in_turn()) {
    if (member == current_ || member->learner || member->silent) continue;
    // The caller also reads the watch, so don't wait long for a host that is gone.
    const auto answer = co_await http_.request(
        member->url, net::HttpRequest("GET", "/version"), clock_.now() + 500ms);
    if (answer.has_error() || !http_.is_connected(member->url)) continue;
    member->reached = true;
    another_ = member;
    co_return;
  }
}

Async<void> Members::learn_members(TimePoint deadline) {
  if (another_ && !http_.is_connected(another_->url))
    learn_at_ = std::min(learn_at_, learnt_at_ + learn_pause);
  if (learning_ || clock_.now() < learn_at_) co_return boost::system::in_place_value;
  learning_ = true;
  const auto until = std::min(deadline, clock_.now() + learn_limit);
  Result<void> looked_up = boost::system::in_place_value;
  if (clock_.now() >= look_up_due_) {
    look_up_due_ = clock_.now() + look_up_every;
    looked_up = co_await look_up(until);
  }
  Error failure = looked_up.has_error() ? looked_up.error() : Error();
  bool asked = false;
  bool changed = false;
  if (!options_.use_proxies && !failure.is(errc::cancelled)) {
    const auto answer = co_await call("cluster/member/list", "{}", wire::Kind::read, false, until);
    asked = answer.has_value();
    if (asked) changed = adopt_listed(wire::parse_members(answer->value));
    if (!asked) failure = answer.error();
  }
  if (asked) co_await watch_another();
  if (asked) learnt_at_ = clock_.now();
  learning_ = false;
  const bool done = asked || (options_.use_proxies && looked_up.has_value());
  learn_at_ = clock_.now() + (done ? learn_every_ : std::min<Duration>(learn_pause, learn_every_));
  if (changed) {
    // Members are often replaced one after the other.
    learn_at_ = std::min(learn_at_, clock_.now() + learn_pause);
    std::string names;
    for (const auto& member : members_) names += " " + member->url.origin();
    options_.logger.info("etcd: the members are now{}", names);
  }
  if (done) co_return boost::system::in_place_value;
  // Only log the failure. No caller needs the list, and an operation that finds no member reports
  // the problem itself.
  if (failure.is(errc::cancelled)) co_return failure;
  // Perhaps this etcd user may only access its own keys. Asking again soon would not change that.
  if (failure.is(errc::denied) || failure.is(errc::unsupported))
    learn_at_ = clock_.now() + refused_pause;
  options_.logger.debug("etcd: can't read the list of members: {}", failure.text());
  co_return boost::system::in_place_value;
}

}  // namespace spilo::etcd
