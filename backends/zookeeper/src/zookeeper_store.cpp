#include "zookeeper_store.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <optional>
#include <utility>

#include "../../open_store/src/cluster_names.hpp"
#include "../../open_store/src/transactions.hpp"
#include "zk_tree.hpp"

namespace spilo::zookeeper {
namespace asio = boost::asio;
namespace {

using namespace std::chrono_literals;

// A server refuses a request of 1 MiB. These limits are lower, to leave room for the keys and the
// other parts of a transaction.
constexpr std::size_t value_bytes_max = 1'000'000;
constexpr std::size_t transaction_bytes_max = 1'040'000;
// Limit for the attempts of one commit. An attempt is repeated if other clients have changed the
// same keys. Each time at least one of these clients has made progress.
constexpr int attempts_max = 50;

std::optional<Error> refuse(const dcs::Transaction& transaction, bool has_session) {
  std::size_t bytes = 0;
  const auto refused = [](std::string text) {
    return Error(errc::invalid_argument, "zookeeper: " + text);
  };
  for (const auto& [key, condition] : transaction.requirements())
    if (const auto why = why_no_key(key)) return refused(fmt::format("the key {} {}", key, *why));
  for (const auto& [key, value, binding] : transaction.changes()) {
    if (const auto why = why_no_key(key)) return refused(fmt::format("the key {} {}", key, *why));
    if (value && value->size() > value_bytes_max)
      return refused(fmt::format(
          "the value of {} has {} bytes, {} is the limit", key, value->size(), value_bytes_max));
    bytes += key.size() + (value ? value->size() : 0) + 64;
    if (binding == dcs::Binding::session && !has_session)
      return Error(errc::session_lost,
                   fmt::format("zookeeper: commit binds {} to a session, and none is open", key));
  }
  if (bytes > transaction_bytes_max)
    return refused(
        fmt::format("the transaction has {} bytes, {} is the limit", bytes, transaction_bytes_max));
  return {};
}

bool puts_something(const dcs::Transaction& transaction) {
  return std::ranges::any_of(transaction.changes(),
                             [](const auto& change) { return change.value.has_value(); });
}

}  // namespace

std::string base_path(std::string_view chroot, std::string_view name_space, const Scope& scope) {
  auto out = with_single_slashes(fmt::format("/{}/{}/{}", chroot, name_space, scope.str()));
  while (out.ends_with('/')) out.pop_back();
  return out;
}

struct ZookeeperStore::Impl : std::enable_shared_from_this<ZookeeperStore::Impl> {
  Impl(asio::any_io_executor executor, Clock& time, Options options)
      : clock(time),
        base(options.base),
        reader(time, base),
        news(executor, time),
        session(std::make_shared<Session>(executor, time, std::move(options), events())) {}

  Session::Events events() {
    Session::Events out;
    out.changed = [this](std::string_view path) {
      if (path.size() > base.size()) known.erase(std::string(path.substr(base.size() + 1)));
      something_happened();
    };
    out.reset = [this] {
      known.clear();
      something_happened();
    };
    return out;
  }
  void something_happened() {
    ++reader.generation;
    news.tell();
  }
  std::string path(std::string_view key) const { return fmt::format("{}/{}", base, key); }

  Async<dcs::Snapshot> read(dcs::Freshness freshness, bool watched, TimePoint deadline);
  Async<std::set<std::string>> clusters(TimePoint deadline);
  Async<void> discard(TimePoint deadline);
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline);
  Async<void> look(std::shared_ptr<Link> link,
                   const dcs::Transaction& transaction,
                   TimePoint deadline);
  Async<void> make_folders(std::shared_ptr<Link> link,
                           std::vector<std::string> folders,
                           TimePoint deadline);
  Async<std::optional<dcs::Committed>> attempt(std::shared_ptr<Link> link,
                                               const Plan& plan,
                                               TimePoint deadline);
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline);
  Async<void> key_changed(dcs::Entry entry, TimePoint deadline);

  Clock& clock;
  std::string base;
  Known known;
  TreeReader reader;
  std::uint64_t armed_at = 0;  // the generation at which the latest read began
  News news;
  std::shared_ptr<Session> session;
};

// ---- reading -----------------------------------------------------------------------------------

Async<dcs::Snapshot> ZookeeperStore::Impl::read(dcs::Freshness freshness,
                                                bool watched,
                                                TimePoint deadline) {
  const auto self = shared_from_this();
  auto tree =
      co_await reader.read(*session, freshness == dcs::Freshness::linearizable, deadline, watched);
  if (tree.has_error()) co_return tree.error();

  if (tree->root) known.see_life(tree->root->version);
  for (const auto& [key, reply] : tree->found) known.put(key, reply.node);
  if (watched) armed_at = std::max(armed_at, tree->began);
  co_return snapshot_of(std::move(*tree));
}

Async<void> ZookeeperStore::Impl::discard(TimePoint deadline) {
  const auto link = co_await session->link(deadline);
  if (link.has_error()) co_return link.error();

  std::vector<std::string> folders(1, base);
  std::vector<Step> steps;  // the innermost folders first
  for (std::size_t i = 0; i < folders.size(); ++i) {
    const auto folder = folders[i];
    const auto batch = (*link)->batch();
    (*link)->children(batch, folder, false);
    const auto listed = co_await batch->wait(deadline);
    if (listed.has_error()) co_return listed.error();
    const Reply& reply = batch->replies.back();
    if (reply.rc == ZNONODE) continue;
    if (reply.rc != ZOK) co_return error_of(reply.rc, reply.sent, false, "list " + folder);

    for (const auto& name : reply.names) folders.push_back(fmt::format("{}/{}", folder, name));
    steps.insert(steps.begin(), Step{Step::Kind::erase, folder, {}});
  }
  if (steps.empty()) co_return Result<void>();

  const auto batch = (*link)->batch();
  (*link)->multi(batch, std::move(steps));
  const auto answered = co_await batch->wait(deadline);
  if (answered.has_error()) co_return answered.error();
  const Reply& reply = batch->replies.back();
  if (reply.rc != ZOK) co_return error_of(reply.rc, reply.sent, true, "delete " + base);
  co_return Result<void>();
}

Async<std::set<std::string>> ZookeeperStore::Impl::clusters(TimePoint deadline) {
  const auto link = co_await session->link(deadline);
  if (link.has_error()) co_return link.error();

  const auto prefix = name_space_of(base);
  const auto folder = prefix.substr(0, std::max<std::size_t>(prefix.size() - 1, 1));
  const auto outer = (*link)->batch();
  (*link)->sync(outer, folder);
  (*link)->children(outer, folder, false);
  const auto listed = co_await outer->wait(deadline);
  if (listed.has_error()) co_return listed.error();
  const Reply& scopes = outer->replies.back();
  if (scopes.rc != ZOK && scopes.rc != ZNONODE)
    co_return error_of(scopes.rc, scopes.sent, false, "list " + folder);

  const auto inner = (*link)->batch();
  for (const auto& scope : scopes.names) (*link)->children(inner, prefix + scope, false);
  const auto answered = co_await inner->wait(deadline);
  if (answered.has_error()) co_return answered.error();

  std::set<std::string> names;
  for (std::size_t i = 0; i < scopes.names.size(); ++i) {
    const Reply& reply = inner->replies[i];
    const auto scope = prefix + scopes.names[i];
    // The server's own folder has a child `config`, too.
    if (reply.rc == ZNONODE || reply.rc == ZNOAUTH || scope == "/zookeeper") continue;
    if (reply.rc != ZOK) co_return error_of(reply.rc, reply.sent, false, "list " + scope);
    if (std::ranges::any_of(reply.names, marks_a_cluster)) names.insert(scopes.names[i]);
  }
  co_return names;
}

// ---- writing -----------------------------------------------------------------------------------

// Reads the scope's own znode, and then every key of the transaction.
Async<void> ZookeeperStore::Impl::look(std::shared_ptr<Link> link,
                                       const dcs::Transaction& transaction,
                                       TimePoint deadline) {
  const Known nothing;
  const auto keys = unknown_keys(transaction, nothing);
  const auto batch = link->batch();
  link->sync(batch, base);
  link->exists(batch, base, false);
  for (const auto& key : keys) link->exists(batch, path(key), false);
  const auto answered = co_await batch->wait(deadline);
  if (answered.has_error()) co_return answered.error();
  for (const Reply& reply : batch->replies)
    if (reply.rc != ZOK && reply.rc != ZNONODE)
      co_return error_of(reply.rc, reply.sent, false, "commit: looking at " + base);
  const Reply& root = batch->replies[1];
  if (root.rc == ZOK) {
    known.see_life(root.node.version);
  } else {
    known.clear();
  }
  for (std::size_t i = 0; i < keys.size(); ++i) {
    const Reply& reply = batch->replies[i + 2];
    if (reply.rc == ZOK && root.rc == ZOK) {
      known.put(keys[i], reply.node);
    } else {
      known.erase(keys[i]);
    }
  }
  if (root.rc == ZNONODE && puts_something(transaction)) {
    std::vector<std::string> missing;
    for (auto slash = base.find('/', 1); slash != std::string::npos;
         slash = base.find('/', slash + 1))
      missing.push_back(base.substr(0, slash));
    missing.push_back(base);
    const auto made = co_await make_folders(link, std::move(missing), deadline);
    if (made.has_error()) co_return made.error();
    co_return co_await look(link, transaction, deadline);
  }
  co_return boost::system::in_place_value;
}

Async<void> ZookeeperStore::Impl::make_folders(std::shared_ptr<Link> link,
                                               std::vector<std::string> missing,
                                               TimePoint deadline) {
  const auto batch = link->batch();
  for (const auto& folder : missing) link->create_folder(batch, folder);
  const auto answered = co_await batch->wait(deadline);
  if (answered.has_error()) co_return answered.error();
  // An outer folder may exist although we have no access to it. So only the result for the
  // innermost folder counts.
  const Reply& last = batch->replies.back();
  if (last.rc == ZOK || last.rc == ZNODEEXISTS) co_return boost::system::in_place_value;
  for (std::size_t i = 0; i < missing.size(); ++i)
    if (const Reply& reply = batch->replies[i]; reply.rc == ZNOAUTH)
      co_return error_of(ZNOAUTH, reply.sent, false, "creating the folder " + missing[i]);
  co_return error_of(last.rc, last.sent, false, "creating the folder " + missing.back());
}

// Sends one `multi` request. Returns nothing if it was certainly not done and can be planned again,
// usually because other clients have changed the keys in the meantime.
Async<std::optional<dcs::Committed>> ZookeeperStore::Impl::attempt(std::shared_ptr<Link> link,
                                                                   const Plan& plan,
                                                                   TimePoint deadline) {
  std::optional<dcs::Committed> nothing;
  const auto batch = link->batch();
  const TimePoint sent = clock.now();
  link->multi(batch, plan.steps);
  const auto answered = co_await batch->wait(deadline);
  const Reply& reply = batch->replies.front();
  if (answered.has_error()) {
    if (answered.error().is(errc::cancelled))
      co_return Error(errc::cancelled, "zookeeper: commit: cancelled while waiting for the answer");
    if (clock.now() - sent >= 1s) link->leave_silent_server(sent);
    co_return no_answer(errc::ambiguous, "commit");
  }
  if (!reply.sent && !link->is_connected()) co_return nothing;
  if (reply.rc == ZBADVERSION || reply.rc == ZNODEEXISTS) co_return nothing;
  if (reply.rc == ZNONODE) {
    const auto missing = folders_of(plan);
    if (missing.empty()) co_return nothing;
    const auto made = co_await make_folders(link, missing, deadline);
    if (made.has_error() && made.error().is(errc::timed_out))
      co_return no_answer(errc::unavailable, "commit: creating folders");
    if (made.has_error()) co_return made.error();
    co_return nothing;
  }
  if (reply.rc != ZOK) co_return error_of(reply.rc, reply.sent, true, "commit below " + base);
  if (plan.life_step) known.see_own_life(reply.nodes[*plan.life_step].version);
  for (const auto& key : plan.erased) known.erase(key);
  std::vector<std::pair<std::string, dcs::Version>> versions;
  for (const auto& [key, step] : plan.written) {
    known.put(key, reply.nodes[step]);
    versions.emplace_back(key, version_of(reply.nodes[step]));
  }
  co_return std::optional<dcs::Committed>(dcs::Committed(std::move(versions)));
}

Async<dcs::Committed> ZookeeperStore::Impl::commit(dcs::Transaction transaction,
                                                   TimePoint deadline) {
  const auto self = shared_from_this();
  const bool bound = dcs::binds_a_key(transaction);
  if (const auto refused = refuse(transaction, session->is_open())) co_return *refused;
  bool fresh = false;
  for (int attempts = 0; attempts < attempts_max; ++attempts) {
    const auto link = co_await session->link(deadline);
    if (bound && !session->is_open())
      co_return Error(errc::session_lost, "zookeeper: commit: the session is gone");
    if (link.has_error()) co_return link.error().in("commit");
    if (fresh) {
      const auto looked = co_await look(*link, transaction, deadline);
      if (looked.has_error()) {
        const Error error = looked.error();
        if (error.is(errc::timed_out))
          co_return no_answer(errc::unavailable, "commit: looking at keys");
        if (error.is(errc::session_lost) ||
            (error.is(errc::unavailable) && !(*link)->is_connected()))
          continue;
        co_return error;
      }
    }
    const auto plan = make_plan(transaction, known, fresh, base, session->number());
    if (plan.has_error()) co_return plan.error().in("zookeeper: commit");
    if (!*plan && fresh)  // the scope is empty, and nothing is put there
      co_return dcs::Committed();
    fresh = true;
    if (!*plan) continue;
    if ((*plan)->steps.empty()) co_return dcs::Committed();
    const auto done = co_await attempt(*link, **plan, deadline);
    if (done.has_error()) {
      const Error error = done.error();
      if (!error.is(errc::session_lost)) co_return error;
      if (bound) co_return error;
      continue;
    }
    if (*done) co_return **done;
  }
  co_return Error(
      errc::unavailable,
      fmt::format(
          "zookeeper: commit below {}: other clients changed the keys during each of {} attempts",
          base,
          attempts_max));
}

// ---- changes -----------------------------------------------------------------------------------

Async<dcs::Index> ZookeeperStore::Impl::changed_since(dcs::Index seen, TimePoint deadline) {
  const auto self = shared_from_this();
  co_await asio::this_coro::throw_if_cancelled(false);
  for (;;) {
    const auto state = co_await asio::this_coro::cancellation_state;
    if (session->is_shut() || state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "zookeeper: waiting for a change");
    if (reader.generation > seen.value) co_return dcs::Index{reader.generation};
    if (clock.now() >= deadline)
      co_return Error(errc::timed_out, "zookeeper: no change before the deadline");
    if (armed_at != reader.generation) {
      // The watches were not set again after the most recent event, so changes may have been
      // missed. Set the watches now, and then report a change.
      const auto armed = co_await read(dcs::Freshness::local_replica, true, deadline);
      if (armed.has_error()) {
        if (armed.error().is(errc::unavailable) || armed.error().is(errc::timed_out)) continue;
        co_return armed.error();
      }
      if (armed_at != reader.generation) continue;
      something_happened();
      armed_at = reader.generation;
      continue;
    }
    const auto told = co_await news.wait(deadline);
    if (told.has_error() && told.error().is(errc::cancelled))
      co_return Error(errc::cancelled, "zookeeper: waiting for a change");
  }
}

Async<void> ZookeeperStore::Impl::key_changed(dcs::Entry entry, TimePoint deadline) {
  const auto self = shared_from_this();
  co_await asio::this_coro::throw_if_cancelled(false);
  for (;;) {
    const auto link = co_await session->link(deadline);
    if (link.has_error()) co_return link.error();
    const auto began = reader.generation;
    const auto batch = (*link)->batch();
    (*link)->get(batch, path(entry.key), true);
    const auto answered = co_await batch->wait(deadline);
    if (answered.has_error()) co_return answered.error();

    const Reply& reply = batch->replies.back();
    if (reply.rc != ZOK && reply.rc != ZNONODE)
      co_return error_of(reply.rc, reply.sent, false, "watch " + path(entry.key));
    if (reply.rc == ZNONODE || version_of(reply.node) != entry.version) co_return Result<void>();
    if (reader.generation != began) continue;
    const auto told = co_await news.wait(deadline);
    if (told.has_error()) co_return told.error();
  }
}

// ---- the interface -----------------------------------------------------------------------------

ZookeeperStore::ZookeeperStore(asio::any_io_executor executor, Clock& clock, Options options)
    : impl_(std::make_shared<Impl>(std::move(executor), clock, std::move(options))) {}

ZookeeperStore::~ZookeeperStore() {
  impl_->session->close_quietly();
  impl_->news.tell();
}

dcs::Limits ZookeeperStore::limits() const noexcept {
  return dcs::Limits{session_ttl_min, session_ttl_max, value_bytes_max};
}

namespace {

// An operation begins only when it is awaited, and the store may have been destroyed by then. So
// the operation shares the ownership of the implementation.
template <class T, class Impl, class... Arguments>
Async<T> with(std::shared_ptr<Impl> impl,
              Async<T> (Impl::*operation)(Arguments...),
              Arguments... arguments) {
  auto call = ((*impl).*operation)(std::move(arguments)...);  // g++ 15 crashes without the name
  co_return co_await std::move(call);
}

}  // namespace

Async<dcs::Snapshot> ZookeeperStore::read(dcs::Freshness freshness, TimePoint deadline) {
  return with(impl_, &Impl::read, freshness, true, deadline);
}
Async<dcs::Committed> ZookeeperStore::commit(dcs::Transaction transaction, TimePoint deadline) {
  return with(impl_, &Impl::commit, std::move(transaction), deadline);
}
Async<dcs::Lease> ZookeeperStore::renew(Duration ttl, TimePoint deadline) {
  return with(impl_->session, &Session::renew, ttl, deadline);
}
Async<void> ZookeeperStore::end_session(TimePoint deadline) {
  return with(impl_->session, &Session::end, deadline);
}
Async<dcs::Index> ZookeeperStore::changed_since(dcs::Index seen, TimePoint deadline) {
  return with(impl_, &Impl::changed_since, seen, deadline);
}
Async<dcs::Snapshot> ZookeeperStore::read_unwatched(TimePoint deadline) {
  return with(impl_, &Impl::read, dcs::Freshness::linearizable, false, deadline);
}
Async<void> ZookeeperStore::key_changed(dcs::Entry entry, dcs::Index, TimePoint deadline) {
  return with(impl_, &Impl::key_changed, std::move(entry), deadline);
}
Async<std::set<std::string>> ZookeeperStore::clusters(TimePoint deadline) {
  return with(impl_, &Impl::clusters, deadline);
}
Async<void> ZookeeperStore::discard(TimePoint deadline) {
  return with(impl_, &Impl::discard, deadline);
}
void ZookeeperStore::use_credentials(const std::vector<Auth>& auths, const std::vector<Acl>& acls) {
  impl_->session->use_credentials(auths, acls);
}

}  // namespace spilo::zookeeper
