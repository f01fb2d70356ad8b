// The command `apply`. Client::rolling_restart() decides the order, and this file replaces the Pods.
#include <exception>
#include <vector>

#include "rollout/pods.hpp"
#include "rollout/release.hpp"

namespace rollout {
namespace {

using namespace std::chrono_literals;
using spilo::Code;
using Clock = std::chrono::steady_clock;

// Ends a pass. The next pass looks at the cluster again.
struct NotYet : std::runtime_error {
  using runtime_error::runtime_error;
};

class Rollout {
 public:
  explicit Rollout(Release& release) : release_(release), plan_(release.plan), api_(release.api) {}

  // Throws NotYet unless all work is done.
  void pass() {
    revision_ = revision_of_plan();
    release_.expand_claims(Release::Run::real);
    refresh_files();
    const bool has_settings = write_settings();

    if (const auto pod = stranded(all_pods(), release_.cluster())) {
      release_.say(pod->name + ": restarting: this Pod is outdated, and no primary runs");
      replace(*pod);
    }
    if (!has_settings) throw NotYet("the cluster has not been created");
    end_strict_mode();

    require_no_obstacle();
    restart_in_order();

    // Members that were absent before the restart may have started with an old file.
    require_no_obstacle();
    for (const auto& pod : all_pods())
      if (!pod.ready || pod.outdated) throw NotYet(pod.name + " is not ready");
  }

 private:
  // The Job can start before the StatefulSet is applied, and can outlive its plan.
  std::string revision_of_plan() {
    const auto found = api_.get(stateful_sets, plan_.name);
    if (annotation_of(found, id_key) != plan_.id)
      throw NotYet("the StatefulSet does not have the values of this Job");
    if (text_at(found, "status.observedGeneration") != text_at(found, "metadata.generation"))
      throw NotYet("Kubernetes has not processed the StatefulSet");
    return text_at(found, "status.updateRevision");
  }

  Pod pod(const std::string& name) { return pod_in(name, api_.get(pods, name), revision_); }

  std::vector<Pod> all_pods() {
    std::vector<Pod> out;
    out.reserve(static_cast<std::size_t>(plan_.nodes));
    for (int ordinal = 0; ordinal < plan_.nodes; ++ordinal) out.push_back(pod(plan_.pod(ordinal)));
    return out;
  }

  void require_no_obstacle() {
    const auto reason = obstacle(all_pods(), release_.cluster(), plan_);
    if (!reason.empty()) throw NotYet(reason);
  }

  // The kubelet updates mounted ConfigMaps about once a minute, but at once if the Pod changes.
  void refresh_files() {
    auto metadata = nested("annotations", json::Object{{id_key, plan_.id}});
    // Pods of older charts lack the label by which the new agents find them.
    metadata.set("labels", nested("cluster-name", plan_.name));
    const auto patch = nested("metadata", metadata);

    for (int ordinal = 0; ordinal < plan_.nodes; ++ordinal) {
      const auto found = api_.get(pods, plan_.pod(ordinal));
      if (!found.is_null() && annotation_of(found, id_key) != plan_.id)
        api_.call("PATCH", pods, "/" + plan_.pod(ordinal), patch, {not_found});
    }
  }

  // Returns false if the cluster does not exist yet. The settings go directly into the store,
  // because no member may be able to start without them.
  bool write_settings() {
    // An operator may change a setting while the rollout waits.
    if (has_written_) return true;
    const auto present = release_.configuration();
    if (!present) return false;

    if (const auto wanted = with_settings(*present, plan_)) {
      const auto warnings = release_.client.replace_config(json::dump(*wanted));
      if (!warnings && warnings.error().code == Code::invalid_argument)
        throw Refusal(warnings.error().message);
      if (!warnings) throw NotYet(warnings.error().message);

      release_.say("wrote the settings into the cluster");
      for (const auto& warning : *warnings) release_.say("warning: " + warning);
    }
    has_written_ = true;
    return true;
  }

  // The leader would switch strict mode on again while a removed node still streams.
  void end_strict_mode() {
    const auto present = release_.configuration();
    const auto wanted = present ? without_default_strict_mode(*present, plan_) : std::nullopt;
    if (!wanted) return;
    for (const auto& member : release_.cluster().members)
      if (!plan_.keeps(member.name)) throw NotYet("the removed " + member.name + " still runs");

    const auto written = release_.client.replace_config(json::dump(*wanted));
    if (!written) throw NotYet(written.error().message);
    release_.say("ended strict mode, because fewer than three nodes are left");
  }

  void restart_in_order() {
    spilo::RollingRestartOptions options;
    for (int ordinal = 0; ordinal < plan_.nodes; ++ordinal)
      options.members.push_back(plan_.pod(ordinal));
    options.is_outdated = [&](const std::string& name) { return pod(name).outdated; };
    options.renew = [&](const std::string& name) {
      replace(pod(name));
      return spilo::Expected<void>();
    };
    options.on_phase = [&](const spilo::HandoverPhase& phase) { before(phase); };
    options.limit = release_.time_left();

    const auto result = release_.client.rolling_restart(options);
    if (result) return;
    // After any other code, the restart has changed nothing.
    const auto code = result.error().code;
    const auto& message = result.error().message;
    if (code != Code::command_failed && code != Code::ambiguous) throw NotYet(message);
    throw Refusal(message + "\nRepair the cause and repeat the upgrade, or roll it back");
  }

  // The leader's agent carries out a switchover, and each agent restarts its own server.
  void before(const spilo::HandoverPhase& phase) {
    release_.say(fmt::format("{}: {}: {}", phase.member, phase.name, phase.sentence));
    if (phase.name != "switching over" && phase.name != "restarting") return;

    const auto leader = release_.cluster().leader;
    if (leader.empty()) throw NotYet("no member leads");
    const auto actor = pod(phase.name == "restarting" ? phase.member : leader);
    if (actor.outdated && actor.name != leader) return;
    if (actor.admits_job && is_admitted_by(actor)) return;

    release_.say(actor.name + ": restarting: this older Pod hands over when it is deleted");
    replace(actor);
    throw NotYet(actor.name + " has been replaced");
  }

  // The agents know the Job by a name in DNS, and a cached answer can lack its address. A reload is
  // the most harmless request that needs this permission. An outdated Pod can also have another
  // password, so the wait for it ends.
  bool is_admitted_by(const Pod& actor) {
    const auto is_denied = [&] {
      const auto answer = release_.client.reload(actor.name);
      return !answer && answer.error().code == Code::denied;
    };
    if (!is_denied()) return true;
    if (actor.uid == refusing_uid_) return false;

    const auto until = Clock::now() + 60s;
    do {
      if (actor.outdated && Clock::now() >= until) {
        refusing_uid_ = actor.uid;
        break;
      }
      release_.wait_because(
          fmt::format("the agent of {} refuses this Job; it must find the Service {}-control in "
                      "DNS, and have the PGPASSWORD_SUPERUSER of the Secret",
                      actor.name,
                      plan_.name));
    } while (is_denied());
    throw NotYet("the cluster may have changed in the meantime");
  }

  // Returns when the old Pod is gone.
  void replace(const Pod& old) {
    if (revision_of_plan() != revision_) throw NotYet("the StatefulSet has changed");
    if (!old.outdated) throw NotYet(old.name + " has been replaced");

    // Kubernetes may refuse to evict a Pod that is not ready, although this is its repair.
    if (old.ready)
      evict(old);
    else
      api_.remove(pods, old.name, old.uid, "Background");
    while (pod(old.name).uid == old.uid) release_.wait_because(old.name + " is terminating");
  }

  // The disruption budget keeps this rollout and the drain of a machine from stopping two servers.
  void evict(const Pod& old) {
    // The budget follows the readiness probes, which lag behind the members.
    const auto until = Clock::now() + 5s;
    while (!api_.evict(old.name, old.uid)) {
      if (Clock::now() >= until) throw NotYet("Kubernetes refuses the eviction of " + old.name);
      api_.pause();
    }
  }

  Release& release_;
  const Plan& plan_;
  Api& api_;
  std::string revision_;      // of the Pods that are up to date
  std::string refusing_uid_;  // of an outdated Pod that has refused this Job for a minute
  bool has_written_ = false;
};

}  // namespace

void apply(Release& release) {
  for (Rollout rollout(release);;) {
    try {
      rollout.pass();
      return release.say("all nodes are up to date");
    } catch (const NotYet& reason) {
      release.wait_because(reason.what());
    }
  }
}

}  // namespace rollout
