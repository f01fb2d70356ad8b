#include "setup/running_work.hpp"

#include "control/base/silent_caller.hpp"
#include "control/members/next_logins.hpp"
#include "control/members/spared_work.hpp"
#include "setup/node_file.hpp"

namespace setup {
namespace {

namespace control = spilo::control;

struct OwnMember {
  explicit OwnMember(const std::string& name)
      : cluster(caller, control::read_settings({.file = node_path(name)}, {}), {}),
        view(cluster.load().view),
        own(control::select_members(cluster, view, "", {name}).front()) {}

  control::SilentCaller caller;
  control::Cluster cluster;
  const spilo::ClusterView view;
  const spilo::Member own;
  control::SparedWork work{cluster, {spilo::Spares::nothing, {}, false}};
};

}  // namespace

// A migration on the leader may be connected through this machine's router.
Words work_troubles(const std::string& name, const RebootOptions& options) try {
  OwnMember node(name);
  Words out;
  if (auto lost = control::logins_lost_by_restart(node.cluster, node.view, node.own); !lost.empty())
    out.push_back(std::move(lost));

  control::SparedWork spared(node.cluster,
                             control::patience_of(options.no_terminate, options.terminate, {}),
                             std::chrono::steady_clock::now() - options.began);
  for (const auto& member : node.view.members) {
    if (member.name != node.own.name && !control::is_leader(member, node.view)) continue;
    if (const auto work = spared.obstacle(member); !work.empty())
      out.push_back(fmt::format("{} still runs {}", member.name.str(), work));
  }
  return out;
} catch (const control::Stop& stop) {
  return {stop.message()};
}

std::string work_on(const std::string& name) try {
  OwnMember node(name);
  return node.work.look(node.own).all;
} catch (const control::Stop& stop) {
  fail("this machine was not rebooted: {}", stop.message());
}

std::string terminated_by(const std::string& name, const std::function<void()>& stop) try {
  OwnMember node(name);
  node.work.await(node.own);
  stop();
  control::Report done;
  node.work.must_repeat(node.own, done);
  return node.work.terminated();
} catch (const control::Stop& problem) {
  fail("this machine was not rebooted: {}", problem.message());
}

}  // namespace setup
