// Changes the members of the cluster's own etcd, with etcdctl and the certificate in a bundle.
#pragma once

#include "setup/bundle.hpp"

namespace setup {

class EtcdMembership {
 public:
  // `directory` is that of the bundle.
  EtcdMembership(const Bundle& bundle, const std::string& directory);

  // Finds the members that must go, and whether this machine must join. Changes nothing.
  void plan(Objections& objections);
  bool has_work() const { return joins_ || !removals_.empty(); }
  void print_plan() const;
  // Call it before etcd starts on this machine.
  void apply() const;

  // Whether so many members run that they can elect a leader. This machine's member counts.
  bool has_majority() const;
  bool is_healthy_here() const;

 private:
  struct Member {
    std::string id;
    std::string name;  // empty until an added member has started
    std::string peer_url;
    bool has_run = false;
  };
  using Members = std::vector<Member>;

  Words running_others() const;
  appliance::Outcome etcdctl(const Words& addresses, const Words& arguments) const;
  // Sets `problem`, and returns nothing, if no member answers.
  std::optional<Members> list(std::string& problem) const;
  void change(const Words& arguments, const std::function<bool(const Members&)>& is_done) const;
  void join() const;

  const Bundle& bundle_;
  std::string ca_;
  std::string certificate_;
  Members removals_;
  bool founds_ = false;
  bool joins_ = false;
};

}  // namespace setup
