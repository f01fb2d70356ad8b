// The commands of spiloctl. Each function returns the exit code, or throws Stop.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/app.hpp"
#include "cli/render.hpp"
#include "control/base/cluster.hpp"
#include "control/members/spared_work.hpp"
#include "model/cluster_view.hpp"
#include "spilo/plan.hpp"

namespace spilo::cli {

// The options of all commands. Each command reads only its own options.
struct VerbOptions {
  std::vector<std::string> words;  // positional: CLUSTER, MEMBER…, or as the command defines
  Format format = Format::pretty;
  bool format_given = false;
  bool extended = false;
  bool timestamp = false;
  bool watch = false;
  double watch_s = 0;  // 0: only when something changes
  bool force = false;
  bool dry_run = false;
  bool no_wait = false;
  bool no_terminate = false;
  bool terminate = false;
  std::optional<double> work_wait_s;
  bool wait = false;
  double timeout_s = 0;  // 0: the default of the command
  std::string role;
  std::string member;
  std::string leader;
  std::string candidate;
  std::string site;
  std::string scheduled;
  std::string reason;
  bool blocked = false;  // of the command `sessions`
  // Options of the command `wait`.
  bool only_leader = false;
  std::string state;
  int member_count = 0;
  // Options of the command `restart`.
  bool any = false;
  bool pending = false;
  bool rolling = false;
  std::string pg_version;
  std::string restart_timeout;
  // Options of the command `reinit`.
  bool from_leader = false;
  // Options of the command `edit-config`.
  bool quiet = false;
  std::vector<std::string> set;
  std::vector<std::string> pg;
  std::string apply_file;
  std::string replace_file;
  // Options of the command `demote-cluster`, which describe the external server.
  std::string host;
  std::string port;
  std::string restore_command;
  std::string slot;
  std::string discard;
  // Options of the command `query`.
  std::string sql;
  std::string sql_file;
  std::string user;
  std::string database;
  std::string delimiter = "\t";
  bool ask_password = false;
  // Options of the commands `why` and `events`.
  std::string since;
  int lines = 0;
  // Options of the command `upgrade`.
  std::string to;
  bool check = false;
  bool abort = false;
  std::string keep;
  bool rollback = false;
  bool finalize = false;
  // Options of the command `doctor`.
  std::vector<std::string> accepted;
  // Options of the command `lock`.
  std::vector<std::string> command;  // the arguments after --
  double ttl_s = 30;
};

Exit list(App& app, const VerbOptions& options);
Exit topology(App& app, const VerbOptions& options);
Exit show_clusters(App& app, const VerbOptions& options);
Exit wait_for_cluster(App& app, const VerbOptions& options);
Exit history(App& app, const VerbOptions& options);
Exit version(App& app, const VerbOptions& options);
Exit dsn(App& app, const VerbOptions& options);
Exit query(App& app, const VerbOptions& options);
Exit rules(App& app, const VerbOptions& options);

Exit switchover(App& app, const VerbOptions& options);
Exit failover(App& app, const VerbOptions& options);
Exit upgrade_cluster(App& app, const VerbOptions& options);

Exit restart(App& app, const VerbOptions& options);
Exit rolling_restart(App& app, const VerbOptions& options);
Exit reinit(App& app, const VerbOptions& options);
Exit reload(App& app, const VerbOptions& options);
Exit flush(App& app, const VerbOptions& options);
Exit forget_member(App& app, const VerbOptions& options);

Exit pause(App& app, const VerbOptions& options);
Exit resume(App& app, const VerbOptions& options);
Exit show_config(App& app, const VerbOptions& options);
Exit edit_config(App& app, const VerbOptions& options);

Exit demote_cluster(App& app, const VerbOptions& options);
Exit promote_cluster(App& app, const VerbOptions& options);

Exit why(App& app, const VerbOptions& options);
Exit show_events(App& app, const VerbOptions& options);
Exit show_sessions(App& app, const VerbOptions& options);
Exit examine_cluster(App& app, const VerbOptions& options);
Exit check_store(App& app, const VerbOptions& options);
Exit remove(App& app, const VerbOptions& options);
Exit lock(App& app, const VerbOptions& options);
Exit completion(App& app, const VerbOptions& options);

// In most commands the first positional argument is the cluster, and the others are its members.
std::string cluster_word(const VerbOptions& options);
std::vector<std::string> member_words(const VerbOptions& options);

// Asks `question`, unless --force is given. Throws Stop with `refusal` if the answer is no.
void require_yes(App& app,
                 const VerbOptions& options,
                 const std::string& question,
                 const std::string& refusal);

// The text of --scheduled, or else the answer to a question; "now" with --force.
std::string schedule_text(App& app, const VerbOptions& options, std::string_view action);
// Throws Stop if `text` is not a time.
WallTime scheduled_time(const App& app, const std::string& text);

// The time that --since names, or the earliest one without that option. Throws Stop.
WallTime since_of(const App& app, const VerbOptions& options);

// Applies --since and --lines to a list whose oldest element comes first.
template <class Timed>
void keep_newest(std::vector<Timed>& list, WallTime since, int lines) {
  std::erase_if(list, [since](const Timed& one) { return one.time < since; });
  if (lines > 0 && std::ssize(list) > lines) list.erase(list.begin(), list.end() - lines);
}

// How long the command waits for which work. With --compat it waits only if it is told to.
Patience patience_in(const App& app, const VerbOptions& options);

// Throws Stop with a usage error unless `role` is leader, primary, standby-leader, replica,
// standby, any or empty.
void require_role(const std::string& role);

// Prints the result of --dry-run.
Exit show_plan(App& app, const Plan& plan);

// Prints the table of the command `list`.
void show_members(App& app, Cluster& cluster, Picture picture);

// Returns the members from which a command can choose one: the member given with -m, or all members
// with the role given with -r. Without these options, returns the leader.
std::vector<Member> suitable_members(const ClusterView& view, const VerbOptions& options);

}  // namespace spilo::cli
