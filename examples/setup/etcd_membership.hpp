// Changes the members of the cluster's own etcd, with etcdctl and the certificate in a bundle.
#pragma once

#include "setup/bundle.hpp"

namespace setup {

class EtcdMembership {
 public:
  struct Member {
    std::string id;
    std::string name;  // empty until an added member has started
    std::string peer_url;
    bool has_run = false;
    bool is_learner = false;
    bool operator==(const Member&) const = default;
  };
  using Members = std::vector<Member>;

  EtcdMembership(const Bundle& bundle, Credentials credentials);

  // Finds the members that must go, and whether this machine must join. Changes nothing.
  // `has_new_cas`: etcd must restart, because it reads its CAs only at its start.
  void plan(Objections& objections, bool has_new_cas);
  bool has_work() const { return joins_ || promotes_ || restarts_ || !removals_.empty(); }
  bool joins() const { return joins_; }
  void print_plan() const;
  // Call these before and after etcd is started on this machine.
  void prepare() const;
  void complete() const;

  // Whether so many members run that they can elect a leader. This machine's member counts.
  bool has_majority() const;
  bool is_healthy(const std::string& address) const;
  bool is_healthy_here() const { return is_healthy(bundle_.machine.address); }
  // Whether any member is healthy.
  bool works() const;
  // Asks the machines that run. Sets `problem`, and returns nothing, if no member answers.
  std::optional<Members> discover(std::string& problem) const;
  common::Outcome etcdctl(const Words& addresses, const Words& arguments) const;

 private:
  Words running() const;
  std::optional<Members> list(const Words& addresses, std::string& problem) const;
  void plan_removals(Objections& objections, const Members& members, bool is_empty);
  void check_restart(Objections& objections) const;
  void change(const Words& arguments, const std::function<bool(const Members&)>& is_done) const;
  void join() const;
  void promote() const;

  const Bundle& bundle_;
  Credentials credentials_;
  bool is_known_ = false;  // a member has listed the members
  Words voters_;           // their addresses, without this machine's
  Members removals_;
  bool founds_ = false;
  bool joins_ = false;
  bool promotes_ = false;
  bool restarts_ = false;
};

}  // namespace setup
