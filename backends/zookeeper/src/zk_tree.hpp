// Reads all znodes of one scope, and sets their watches. Private.
#pragma once

#include "zk_session.hpp"

namespace spilo::zookeeper {

// What a read has found so far. A read goes through the znodes of the scope level by level.
struct Tree {
  std::vector<std::string> to_list;  // folders whose children are not known yet, by key
  std::vector<std::string> to_get;
  std::set<std::string> listed;
  std::vector<std::pair<std::string, Reply>> found;
  std::optional<Node> root;  // nothing: the scope does not exist
  std::uint64_t began = 0;   // TreeReader::generation before the first request
  bool watched = true;       // the read sets watches
};

dcs::Snapshot snapshot_of(Tree tree);
Error no_answer(errc code, std::string_view what);

class TreeReader {
 public:
  TreeReader(Clock& clock, std::string base) : clock_(clock), base_(std::move(base)) {}

  // Begins again if the connection breaks. `synced` makes the read linearizable.
  Async<Tree> read(Session& session, bool synced, TimePoint deadline, bool watched = true);

  // The owner can count the events from watches and from the connection here. If no event came since a
  // read began, all watches that this read has set are still active.
  std::uint64_t generation = 1;

 private:
  Async<Tree> read_once(std::shared_ptr<Link> link, bool synced, bool watched, TimePoint deadline);
  Async<void> read_root(std::shared_ptr<Link> link, bool synced, Tree& tree, TimePoint deadline);
  Async<void> read_level(std::shared_ptr<Link> link, Tree& tree, TimePoint deadline);
  std::string path(const std::string& key) const { return base_ + "/" + key; }

  Clock& clock_;
  std::string base_;
  // Folders that every read lists with its first request. If a read finds other folders, it adds
  // them.
  std::set<std::string> folders_{"members"};
};

}  // namespace spilo::zookeeper
