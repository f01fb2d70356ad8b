#include "control/administer/patch_config.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <vector>

#include "control/administer/config_race.hpp"
#include "control/base/member_word.hpp"
#include "model/keys.hpp"
#include "model/settings_by_path.hpp"
#include "runtime/operations.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

// Returns all members, the leader first, because the leader acts on a new configuration.
std::vector<Member> leader_first(const ClusterView& view) {
  std::vector<Member> members = view.members;
  std::stable_partition(members.begin(), members.end(), [&](const Member& member) {
    return is_leader(member, view);
  });
  return members;
}

// Sends the change to one member after the other until a member accepts or refuses it. Any member
// can write the configuration. Returns nullopt if no member answered. Sets `in_doubt` if a member
// may have made the change without saying so.
std::optional<Answer> ask_members(Cluster& cluster,
                                  const ClusterView& view,
                                  const json::Value& patch,
                                  bool& in_doubt) {
  auto& caller = cluster.caller();
  std::optional<Answer> unable;
  for (const auto& member : leader_first(view)) {
    auto answer = answer_of_member(caller.wait(cluster.call(member.api_url,
                                                            "PATCH",
                                                            "/config",
                                                            json::dump(patch, json::Style::spaced),
                                                            caller.in(5s),
                                                            member.name)));
    // 503: this member cannot reach the store. Ask the next member, which might reach it.
    if (answer.has_value() && answer->status == 503) {
      in_doubt = in_doubt || may_be_done(*answer);
      unable = std::move(*answer);
      continue;
    }
    if (answer.has_value()) return std::move(*answer);
    in_doubt = in_doubt || !is_certain(answer.error());
    caller.note(fmt::format("No answer from {}: {}", member.name.str(), answer.error().text()));
  }
  return unable;
}

// True if the configuration already has all values of `patch`.
bool is_in_place(Cluster& cluster, const json::Value& patch) {
  const auto now = cluster.caller().wait(cluster.read(cluster.caller().in(5s)));
  if (now.has_error() || !now->view.config) return false;
  json::Value document = now->view.config->document;
  return !json::merge_patch(document, patch);
}

// Merges `patch` into the configuration directly in the store.
void write_ourselves(Cluster& cluster, Picture picture, const json::Value& patch, bool in_doubt) {
  auto& caller = cluster.caller();
  caller.note("No node can be asked: writing to " + cluster.where() + " instead");
  const auto merge = [&] {
    const auto& before = require_config(cluster, picture);
    json::Value document = before;
    json::merge_patch(document, patch);
    require_valid(before, document);
    return caller.wait(cluster.store().write(keys::config,
                                             json::dump(document),
                                             picture.view.config_version,
                                             std::nullopt,
                                             caller.in(10s)));
  };
  auto written = merge();
  // After a doubt, our own change may have caused the conflict.
  for (int attempt = 1; written.has_error() && written.error().is(errc::conflict) && !in_doubt &&
                        pause_after_conflict(caller, attempt);
       ++attempt) {
    picture = cluster.load();
    written = merge();
  }
  in_doubt = in_doubt || (written.has_error() && !is_certain(written.error()));
  if (written.has_error() && !(in_doubt && is_in_place(cluster, patch)))
    throw Stop(in_doubt ? Exit::unknown : Exit::error,
               fmt::format("The configuration could not be written to {}: {}",
                           cluster.where(),
                           written.error().text()),
               written.error());
}

bool is_standby_cluster(const json::Value& document) {
  const auto config = parse_dynamic_config(document);
  return config && config->standby_cluster;
}

}  // namespace

void require_valid(const json::Value& before, const json::Value& after) {
  const auto violations = violations_of_change(before, after);
  if (violations.empty()) return;
  std::string text = "The configuration was not changed, because it would be wrong:";
  for (const auto& violation : violations)
    text += fmt::format("\n  {}: {}", violation.path, violation.message);
  throw Stop(Exit::error, Reason::invalid_config, text);
}

void require_room(Cluster& cluster, const json::Value& document) {
  if (const auto problem = config_size_problem(document, cluster.store().store()); !problem.empty())
    throw Stop(Exit::error,
               Reason::invalid_config,
               "The configuration was not changed, because it would be " + problem);
}

std::vector<std::string> warnings_of_change(const json::Value& before, const json::Value& after) {
  std::vector<std::string> out;
  for (const auto& adjusted : adjustments_of_change(before, after))
    out.push_back(fmt::format("{}: {}", adjusted.path, adjusted.message));
  if (is_standby_cluster(before) && !is_standby_cluster(after))
    out.emplace_back(
        "this change promotes the standby cluster. If the other site still has a primary, "
        "both sites will accept writes.");
  return out;
}

std::vector<std::string> overridden_changes(Cluster& cluster,
                                            const ClusterView& view,
                                            const json::Value& before,
                                            const json::Value& after) {
  auto changed = settings_by_path(after.find("postgresql"));
  for (const auto& [path, value] : settings_by_path(before.find("postgresql")))
    if (const auto now = changed.find(path); now != changed.end() && now->second == value)
      changed.erase(now);
  if (changed.empty()) return {};

  const auto answers = ask_current_agents(cluster, view.members, "/overrides", 3s);
  std::vector<std::string> out;
  for (const auto& [place, cure] :
       {std::pair("file",
                  "the node's file sets it. Change it there; with spilo-setup, in settings.yml"),
        std::pair("alter_system", "ALTER SYSTEM has set it. Run ALTER SYSTEM RESET there")})
    for (const auto& setting : changed) {
      std::vector<std::string> names;
      for (const auto& [name, answer] : answers)
        if (const auto* list = answer.find(place);
            list != nullptr && list->is_array() &&
            std::ranges::contains(*list->as_array(), json::Value(setting.first)))
          names.push_back(name.str());
      if (!names.empty())
        out.push_back(fmt::format(
            "{} has no effect on {}: {}.", setting.first, fmt::join(names, ", "), cure));
    }
  return out;
}

void replace_config(Cluster& cluster, const Picture& picture, const json::Value& after) {
  auto& caller = cluster.caller();
  const auto written = caller.wait(cluster.store().write(
      keys::config, json::dump(after), picture.view.config_version, std::nullopt, caller.in(10s)));
  if (written.has_error() && written.error().is(errc::conflict))
    throw Stop(Exit::error,
               Reason::concurrent_change,
               "Config modification aborted due to concurrent changes");
  if (written.has_error())
    throw Stop(
        is_certain(written.error()) ? Exit::error : Exit::unknown,
        fmt::format(
            "The configuration could not be written to {}: {}{}",
            cluster.where(),
            written.error().text(),
            is_certain(written.error())
                ? ""
                : "\nThe change may still have been written: check with `spiloctl show-config`."),
        written.error());
}

std::optional<Answer> patch_config(Cluster& cluster,
                                   const Picture& picture,
                                   const json::Value& patch) {
  bool in_doubt = false;
  auto answer = ask_members(cluster, picture.view, patch, in_doubt);
  // Patroni and libspilo before 0.6 give up at the first conflict.
  for (int attempt = 1; answer && answer->status == 409 && !in_doubt &&
                        pause_after_conflict(cluster.caller(), attempt);
       ++attempt)
    answer = ask_members(cluster, picture.view, patch, in_doubt);
  if (!answer) write_ourselves(cluster, picture, patch, in_doubt);
  if (!answer || answer->ok() || (in_doubt && is_in_place(cluster, patch))) return std::nullopt;
  if (in_doubt && (answer->status == 409 || answer->status >= 500))
    answer->code = ReplyCode::in_doubt;
  return answer;
}

}  // namespace spilo::control
