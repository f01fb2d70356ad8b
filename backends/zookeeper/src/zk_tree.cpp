#include "zk_tree.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace spilo::zookeeper {
namespace {

using namespace std::chrono_literals;

constexpr Duration read_retry_pause = 20ms;

// True for a znode that only contains other znodes and is no key. The folders that we create have
// no data at all. Patroni's folders have empty data, but so has its key `initialize` at first. So
// Patroni's folders are recognised by their children or their names.
bool is_folder(std::string_view key, const Reply& reply) {
  if (reply.is_null) return true;
  if (!reply.value.empty()) return false;
  return reply.node.children > 0 || key == "members" || key == "optime";
}

}  // namespace

Error no_answer(errc code, std::string_view what) {
  return Error(code, fmt::format("zookeeper: {}: no answer before the deadline", what));
}

dcs::Snapshot snapshot_of(Tree tree) {
  std::vector<dcs::Entry> entries;
  for (auto& [key, reply] : tree.found)
    entries.emplace_back(
        key, std::move(reply.value), version_of(reply.node), session_name(reply.node.owner));
  return dcs::Snapshot(std::move(entries), dcs::Index{tree.began}, false);
}

// Reads the scope's own znode and its children. If the scope does not exist, it
// watches for its creation.
Async<void> TreeReader::read_root(std::shared_ptr<Link> link,
                                  bool synced,
                                  Tree& tree,
                                  TimePoint deadline) {
  const auto batch = link->batch();
  // Read the scope's own znode before everything below it, because see_life() relies on this order.
  if (synced) link->sync(batch, base_);
  link->get(batch, base_, tree.watched);
  link->children(batch, base_, tree.watched);
  const std::vector<std::string> guesses(folders_.begin(), folders_.end());
  for (const auto& folder : guesses) link->children(batch, path(folder), tree.watched);
  const auto answered = co_await batch->wait(deadline);
  if (answered.has_error()) co_return answered.error();
  std::size_t at = 0;
  if (synced && batch->replies[at].rc != ZOK)
    co_return error_of(batch->replies[at].rc, true, false, "read: sync");
  at += synced ? 1 : 0;
  const Reply& root = batch->replies[at];
  const Reply& names = batch->replies[at + 1];
  if (root.rc == ZNONODE || names.rc == ZNONODE) {
    const auto watch = link->batch();
    link->exists(watch, base_, tree.watched);
    const auto watched = co_await watch->wait(deadline);
    if (watched.has_error()) co_return watched.error();
    const int rc = watch->replies.front().rc;
    if (rc == ZNONODE) co_return boost::system::in_place_value;
    if (rc == ZOK)
      co_return Error(
          errc::unavailable,
          "zookeeper: read: the cluster's keys were created during the read; try again");
    co_return error_of(rc, true, false, "read " + base_);
  }
  for (const Reply* reply : {&root, &names})
    if (reply->rc != ZOK) co_return error_of(reply->rc, reply->sent, false, "read " + base_);
  tree.root = root.node;
  tree.to_get = names.names;
  for (std::size_t i = 0; i < guesses.size(); ++i) {
    const Reply& reply = batch->replies[at + 2 + i];
    if (reply.rc != ZOK) continue;  // read_level() finds out why
    tree.listed.insert(guesses[i]);
    for (const auto& name : reply.names) tree.to_get.push_back(guesses[i] + "/" + name);
  }
  co_return boost::system::in_place_value;
}

Async<void> TreeReader::read_level(std::shared_ptr<Link> link, Tree& tree, TimePoint deadline) {
  const auto batch = link->batch();
  const auto keys = std::exchange(tree.to_get, {});
  const auto lists = std::exchange(tree.to_list, {});
  for (const auto& key : keys) link->get(batch, path(key), tree.watched);
  for (const auto& key : lists) link->children(batch, path(key), tree.watched);
  const auto answered = co_await batch->wait(deadline);
  if (answered.has_error()) co_return answered.error();
  for (std::size_t i = 0; i < batch->replies.size(); ++i) {
    Reply& reply = batch->replies[i];
    const bool is_list = i >= keys.size();
    const auto& key = is_list ? lists[i - keys.size()] : keys[i];
    // The key was deleted in the meantime. The watch on its folder has fired, so the caller will
    // read again.
    if (reply.rc == ZNONODE) continue;
    if (reply.rc != ZOK) co_return error_of(reply.rc, reply.sent, false, "read " + path(key));
    if (is_list) {
      for (const auto& name : reply.names) tree.to_get.push_back(key + "/" + name);
      continue;
    }
    const bool folder = is_folder(key, reply);
    if ((folder || reply.node.children > 0) && tree.listed.insert(key).second) {
      tree.to_list.push_back(key);
      folders_.insert(key);
    }
    if (!folder) tree.found.emplace_back(key, std::move(reply));
  }
  co_return boost::system::in_place_value;
}

Async<Tree> TreeReader::read_once(std::shared_ptr<Link> link,
                                  bool synced,
                                  bool watched,
                                  TimePoint deadline) {
  Tree tree;
  tree.watched = watched;
  tree.began = generation;
  const auto root = co_await read_root(link, synced, tree, deadline);
  if (root.has_error()) co_return root.error();

  while (!tree.to_get.empty() || !tree.to_list.empty()) {
    const auto level = co_await read_level(link, tree, deadline);
    if (level.has_error()) co_return level.error();
  }
  co_return std::move(tree);
}

Async<Tree> TreeReader::read(Session& session, bool synced, TimePoint deadline, bool watched) {
  for (;;) {
    const auto link = co_await session.link(deadline);
    if (link.has_error()) co_return link.error().in("read");
    const TimePoint sent = clock_.now();
    auto tree = co_await read_once(*link, synced, watched, deadline);
    if (tree.has_value()) co_return tree;
    const Error error = tree.error();
    if (error.is(errc::timed_out)) {
      if (clock_.now() - sent >= 1s) (*link)->leave_silent_server(sent);
      co_return no_answer(errc::timed_out, "read");
    }
    if (!error.is(errc::unavailable) && !error.is(errc::session_lost)) co_return error;
    // The connection broke, or the scope's folders changed. Reading again does no harm.
    const bool slept =
        co_await sleep_until(clock_, std::min(deadline, clock_.now() + read_retry_pause));
    if (!slept) co_return Error(errc::cancelled, "zookeeper: read");
    if (clock_.now() >= deadline) co_return Error(errc::unavailable, error.detail());
  }
}

}  // namespace spilo::zookeeper
