#include "cli/verbs.hpp"

#include <algorithm>
#include <array>
#include <span>

namespace spilo::cli {
namespace {

// The command without its secrets: a setting or a shell command can contain one.
std::string text_of_command(const CLI::App& command) {
  auto text = command.get_name();
  for (const auto* option : command.get_options()) {
    if (option->count() == 0 || option->get_name() == "--reason" ||
        option->get_name() == "--format")
      continue;
    if (!option->get_positional()) text += " " + option->get_name();
    const auto type = option->get_type_name();
    constexpr std::array<std::string_view, 10> harmless_types = {
        "MEMBER", "ZONE", "ROLE", "WHEN", "VERSION", "SEC", "TIME", "PORT", "SLOT", "PLACE"};
    if (option->get_positional() ||
        std::ranges::contains(harmless_types, type.substr(0, type.find(':'))))
      for (const auto& value : option->results()) text += " " + value;
  }
  return text;
}

class Builder {
 public:
  Builder(CLI::App& root, Line& line) : root_(root), line_(line) {}

  CLI::App& verb(const char* name,
                 const char* text,
                 const char* examples,
                 std::function<Exit(App&, const VerbOptions&)> function) {
    auto* sub = root_.add_subcommand(name, text);
    sub->fallthrough();
    sub->footer(
        std::string("Examples:\n") + examples +
        "\n`spiloctl --help` lists the options of all commands, such as -c, and the exit codes.");
    sub->callback([&line = line_, sub, function = std::move(function)] {
      line.shares_output = sub->get_name() == "lock";
      if (sub->get_option_no_throw("--reason") != nullptr) line.text = text_of_command(*sub);
      line.chosen = [&line, function](App& app) { return function(app, line.verb); };
    });
    return *sub;
  }
  CLI::Option& words(CLI::App& sub, const char* text, const char* shape) {
    return *sub.add_option("words", line_.verb.words, text)->type_name("")->option_text(shape);
  }
  // Accepts only the name of the cluster. If a member name follows, that is an error. Otherwise it
  // would be ignored.
  void cluster(CLI::App& sub, const char* shape = "[CLUSTER]") {
    words(sub, "the cluster; default: `scope` of the configuration file", shape).expected(0, 1);
  }
  void members(CLI::App& sub,
               const char* text = "the cluster, then its members; without members, all of them") {
    words(sub, text, "[CLUSTER [MEMBER...]]");
  }
  void format(CLI::App& sub, const char* choices) {
    sub.add_option("-f,--format,-o,--output", line_.format, choices)->type_name("FORMAT");
  }
  void role(CLI::App& sub) {
    sub.add_option("-r,--role",
                   line_.verb.role,
                   "only members of that role: leader, primary, standby-leader, replica, standby, "
                   "any")
        ->type_name("ROLE");
  }
  void force(CLI::App& sub, const char* text = "skip the confirmation") {
    sub.add_flag("--force", line_.verb.force, text);
  }
  void watch(CLI::App& sub,
             const char* text = "show again whenever something changes",
             const char* every = "the same, and at least every SEC seconds") {
    sub.add_flag("-W", line_.verb.watch, text);
    sub.add_option_function<double>(
           "-w,--watch",
           [&v = line_.verb](double seconds) {
             v.watch = true;
             v.watch_s = seconds;
           },
           every)
        ->check(CLI::PositiveNumber)
        ->type_name("SEC");
  }
  CLI::Option* wait_for_work(CLI::App& sub, const char* text) {
    const auto keep = [&v = line_.verb](double seconds) { v.work_wait_s = seconds; };
    return sub.add_option_function<double>("--wait", keep, text)
        ->check(CLI::Range(0, 1'000'000).description(""))
        ->type_name("SEC");
  }
  void running_work(CLI::App& sub) {
    auto& v = line_.verb;
    wait_for_work(sub, "how long to wait for DDL, dumps and long writers (600)");
    auto* spares =
        sub.add_flag("--no-terminate", v.no_terminate, "also wait for each long transaction");
    sub.add_flag("--terminate", v.terminate, "do not wait, and terminate running work")
        ->excludes(spares);
  }
  void timeout(CLI::App& sub, const char* text) {
    sub.add_option("--timeout", line_.verb.timeout_s, text)
        ->check(CLI::PositiveNumber)
        ->type_name("SEC");
  }
  void dry_run(CLI::App& sub) {
    sub.add_flag("--dry-run", line_.verb.dry_run, "print the plan and its risks; change nothing");
  }
  void no_wait(CLI::App& sub) {
    sub.add_flag("--no-wait", line_.verb.no_wait, "return as soon as the request is accepted");
  }
  void newest(CLI::App& sub, const char* text) {
    sub.add_option("--since", line_.verb.since, "back from now (30min, 2h), or a timestamp")
        ->type_name("WHEN");
    sub.add_option("-n,--lines", line_.verb.lines, text)
        ->check(CLI::PositiveNumber)
        ->type_name("N");
  }
  Line& line() noexcept { return line_; }

 private:
  CLI::App& root_;
  Line& line_;
};

void add_views(Builder& make) {
  auto& v = make.line().verb;
  auto& list_verb = make.verb("list",
                              "Show the members of clusters",
                              "  spiloctl list\n  spiloctl list -W\n  spiloctl list -f json demo\n",
                              list);
  make.words(list_verb,
             "one or more clusters; default: `scope` of the configuration file",
             "[CLUSTER...]");
  list_verb.add_flag("-e,--extended", v.extended, "all columns, also empty ones");
  list_verb.add_flag("-t,--timestamp", v.timestamp, "print the time");
  make.format(list_verb, "pretty (the default), tsv, json or yaml");
  make.watch(list_verb);

  auto& tree =
      make.verb("topology", "Show which member follows which", "  spiloctl topology\n", topology);
  make.words(
      tree, "one or more clusters; default: `scope` of the configuration file", "[CLUSTER...]");
  make.watch(tree);

  make.verb("clusters",
            "List the clusters in the store and its namespace",
            "  spiloctl -d etcd3://10.0.0.1:2379 clusters\n",
            show_clusters);

  auto& past = make.verb("history",
                         "Show the timelines, and the leader that began each",
                         "  spiloctl history\n  spiloctl history -f json\n",
                         history);
  make.cluster(past);
  make.format(past, "pretty (the default), tsv, json or yaml");

  auto& reasons =
      make.verb("why",
                "Show what the nodes decided, and why; the newest last",
                "  spiloctl why\n  spiloctl why --since 10min\n  spiloctl why -e demo node1\n",
                why);
  make.members(reasons);
  make.newest(reasons, "only the newest N decisions");
  reasons.add_flag("-e,--extended", v.extended, "with the event and the facts of each decision");
  make.format(reasons, "pretty (the default), json or yaml");

  auto& versions = make.verb("version",
                             "Show the version of spiloctl and, with CLUSTER, of its members",
                             "  spiloctl version\n  spiloctl version demo\n",
                             version);
  make.members(versions, "the cluster, then its members; without a cluster, only spiloctl");

  auto& where = make.verb("dsn",
                          "Print host and port of a member, for libpq",
                          "  psql \"$(spiloctl dsn) user=app dbname=app\"\n"
                          "  spiloctl dsn -r replica\n"
                          "To survive a failover, an application lists all hosts instead, with:\n"
                          "  target_session_attrs=read-write connect_timeout=3\n"
                          "  tcp_user_timeout=7000 keepalives_idle=2 keepalives_interval=1\n",
                          dsn);
  make.cluster(where);
  make.role(where);
  where.add_option("-m,--member", v.member, "this member; default: the leader")
      ->type_name("MEMBER");

  auto& sql = make.verb("query",
                        "Run SQL on a member and print the result",
                        "  spiloctl query -c 'SELECT pg_is_in_recovery()' -r replica -U postgres\n"
                        "  spiloctl query demo -m node2 -f report.sql --format json\n",
                        query);
  make.cluster(sql);
  make.role(sql);
  sql.add_option("-m,--member", v.member, "this member; default: the leader")->type_name("MEMBER");
  sql.add_option("-c,--command", v.sql, "the statement")->type_name("SQL");
  sql.add_option("-f,--file", v.sql_file, "a file with the statement; - is standard input")
      ->type_name("FILE");
  sql.add_option("-U,--username", v.user, "the user in the database")->type_name("NAME");
  sql.add_option("-d,--dbname", v.database, "the database")->type_name("NAME");
  sql.add_flag("--password", v.ask_password, "ask for the password; default: the one in ~/.pgpass");
  sql.add_option(
         "--format,-o,--output", make.line().format, "tsv (the default), pretty, json or yaml")
      ->type_name("FORMAT");
  sql.add_option("--delimiter", v.delimiter, "between the columns of tsv")->type_name("TEXT");
  make.watch(sql,
             "run the SQL again every 2 seconds, also when it writes",
             "the same, but every SEC seconds");

  auto& checks =
      make.verb("doctor",
                "Check whether the cluster is fit for production, and print each fix",
                "  spiloctl doctor           exit code 4: a problem; 5: a member was not checked\n"
                "  spiloctl doctor --accept store-version\n"
                "  spiloctl doctor -f json\n",
                examine_cluster);
  make.cluster(checks);
  checks
      .add_option("--accept",
                  make.line().verb.accepted,
                  "known findings, with commas; they do not change the exit code")
      ->type_name("CODE")
      ->delimiter(',')
      ->allow_extra_args(false);
  make.format(checks, "text (the default), pretty, tsv, json or yaml");

  auto& store = make.verb(
      "check-store",
      "Test the guarantees of the store, in scopes of its own; safe beside a running cluster",
      "  spiloctl check-store      exit code 4: the store has failed a check\n"
      "  spiloctl -d etcd3://10.0.0.1:2379 check-store wakes\n",
      check_store);
  make.words(store, "run only the checks whose names begin with this text", "CHECK").expected(0, 1);

  auto& sentences = make.verb(
      "rules", "List the rules that decisions name, in their order", "  spiloctl rules\n", rules);
  make.format(sentences, "text (the default), pretty, tsv, json or yaml");
}

void add_wait(Builder& make) {
  auto& v = make.line().verb;
  auto& sub = make.verb("wait",
                        "Wait until the cluster is healthy, a member leads, or a member is ready",
                        "  spiloctl wait --members 3   exit code 5: not reached in time\n"
                        "  spiloctl wait --member node2 --state stopped --timeout 60\n",
                        wait_for_cluster);
  make.cluster(sub);
  const auto is_given = [](const std::string& word) { return word.empty() ? "is empty" : ""; };
  sub.add_flag("--leader", v.only_leader, "only until a member runs as the leader");
  sub.add_option("-m,--member", v.member, "only until this member leads, or has caught up")
      ->type_name("MEMBER")
      ->check(is_given);
  sub.add_option("--state", v.state, "until that member is running, streaming, stopped, …")
      ->type_name("STATE")
      ->check(is_given);
  sub.add_option("--members", v.member_count, "the healthy cluster has at least N members")
      ->check(CLI::PositiveNumber)
      ->type_name("N");
  make.timeout(sub, "how long to wait (5 minutes)");
}

void add_activity(Builder& make) {
  auto& past = make.verb("events",
                         "Show the commands, and each change of the leader or of a setting",
                         "  spiloctl events --since 2h\n  spiloctl events -f json\n",
                         show_events);
  make.cluster(past);
  make.newest(past, "only the newest N events");
  make.format(past, "text (the default), pretty, tsv, json or yaml");

  auto& present = make.verb("sessions",
                            "Show the sessions, with their real clients and their blockers",
                            "  spiloctl sessions --blocked   exit code 5: the list is incomplete\n"
                            "  spiloctl sessions demo node2\n",
                            show_sessions);
  make.members(present);
  make.role(present);
  present.add_flag("--blocked",
                   make.line().verb.blocked,
                   "only sessions that wait for a lock, and their blockers");
  make.format(present, "pretty (the default), tsv, json or yaml");
}

void add_handovers(Builder& make) {
  auto& v = make.line().verb;
  auto& planned = make.verb("switchover",
                            "Hand the primary's role to another member, without data loss",
                            "  spiloctl switchover\n"
                            "  spiloctl switchover --candidate node2 --force\n"
                            "  spiloctl switchover --scheduled 2026-05-06T03:00 --force\n",
                            switchover);
  make.cluster(planned);
  planned.add_option("--leader,--primary,--master", v.leader, "refuse unless this member leads")
      ->type_name("MEMBER");
  auto* candidate =
      planned.add_option("--candidate", v.candidate, "the next leader; without it, the healthiest")
          ->type_name("MEMBER");
  planned.add_option("--site", v.site, "the next leader is the best member of this zone")
      ->type_name("ZONE")
      ->check([](const std::string& zone) { return zone.empty() ? "name a zone" : ""; })
      ->excludes(candidate);
  planned.add_option("--scheduled", v.scheduled, "a timestamp, or now")->type_name("WHEN");
  auto* spares = planned.add_flag(
      "--no-terminate", v.no_terminate, "give up instead of terminating a long transaction");
  planned.add_flag("--terminate", v.terminate, "the routers do not run terminated work again")
      ->excludes(spares);
  make.dry_run(planned);
  make.force(planned);
  make.no_wait(planned);
  make.wait_for_work(planned, "wait this long for DDL and index builds, and never terminate them")
      ->excludes("--scheduled", "--no-wait");
  make.timeout(planned, "how long to wait for the outcome (30 s, or more with a long loop_wait)");

  auto& forced =
      make.verb("failover",
                "Promote a member when the leader is gone or does not react; may lose commits",
                "  spiloctl failover --candidate node2\n",
                failover);
  make.cluster(forced);
  forced
      .add_option(
          "--leader,--primary,--master", v.leader, "as in Patroni 3: a switchover from this leader")
      ->type_name("MEMBER");
  forced.add_option("--candidate", v.candidate, "the next leader; required")->type_name("MEMBER");
  make.dry_run(forced);
  make.force(forced);
  make.no_wait(forced);
  make.timeout(forced, "how long to wait for the outcome (30 s, or more with a long loop_wait)");
}

void add_upgrade(Builder& make) {
  auto& v = make.line().verb;
  auto& sub = make.verb("upgrade",
                        "Move the cluster to a newer major version of PostgreSQL",
                        "  spiloctl upgrade --to 18 --check     find problems, without an outage\n"
                        "  spiloctl upgrade --to 18             or follow the upgrade that runs\n"
                        "  spiloctl upgrade --to 18 --keep n3   then --finalize, or --rollback\n"
                        "  spiloctl upgrade --abort\n",
                        upgrade_cluster);
  make.cluster(sub);
  auto* to = sub.add_option("--to", v.to, "the new version; install it on each node first")
                 ->type_name("VERSION");
  auto* check = sub.add_flag("--check", v.check, "only run the checks, which change nothing");
  auto* abort =
      sub.add_flag("--abort", v.abort, "roll back to the old version, unless the new one has run")
          ->excludes(to, check);
  auto* keep =
      sub.add_option("--keep", v.keep, "leave this replica on the old version, as a way back")
          ->type_name("MEMBER")
          ->check([](const std::string& name) { return name.empty() ? "name a replica" : ""; })
          ->excludes(abort);
  auto* rollback = sub.add_flag("--rollback",
                                v.rollback,
                                "return to the kept member, and lose all commits since the upgrade")
                       ->excludes(to, check, abort, keep);
  sub.add_flag("--finalize", v.finalize, "give up the way back, and upgrade the kept member")
      ->excludes(to, check, abort, keep, rollback);
  make.running_work(sub);
  make.force(sub);
  make.timeout(sub, "how long to wait for the outcome (no limit); the upgrade continues");
}

void add_standby(Builder& make) {
  auto& v = make.line().verb;
  auto& demoted = make.verb(
      "demote-cluster",
      "Make the cluster a standby of an external server, given by --host, --port or "
      "--restore-command",
      "  spiloctl demote-cluster --host 10.1.0.5\n"
      "  spiloctl demote-cluster --host 10.1.0.5,10.1.0.6 --port 5433 --primary-slot-name site_b\n",
      demote_cluster);
  make.cluster(demoted);
  demoted
      .add_option("--host",
                  v.host,
                  "address of the external server; of several, separated by commas, the primary is "
                  "used")
      ->type_name("HOST");
  demoted.add_option("--port", v.port, "port of that server (5432)")->type_name("PORT");
  demoted.add_option("--restore-command", v.restore_command, "how to get WAL from an archive")
      ->type_name("COMMAND");
  demoted.add_option("--primary-slot-name", v.slot, "replication slot on that server")
      ->type_name("SLOT");
  demoted
      .add_option("--discard",
                  v.discard,
                  "lose the commits that only this cluster has after PLACE, such as 2@0/5000148; a "
                  "refused demotion prints it")
      ->type_name("PLACE");
  make.force(demoted);
  make.no_wait(demoted);
  make.timeout(demoted, "how long to wait for the outcome (2 minutes)");

  auto& promoted = make.verb("promote-cluster",
                             "Give a standby cluster a primary of its own again",
                             "  spiloctl promote-cluster\n",
                             promote_cluster);
  make.cluster(promoted);
  make.force(promoted);
  make.no_wait(promoted);
  make.timeout(promoted, "how long to wait for a leader, then for the outcome (2 minutes)");
}

void add_actions(Builder& make) {
  auto& v = make.line().verb;
  auto& again = make.verb("restart",
                          "Restart PostgreSQL on members",
                          "  spiloctl restart demo node2\n"
                          "  spiloctl restart --rolling             after a minor update\n"
                          "  spiloctl restart --rolling --pending   after a change of parameters\n"
                          "  spiloctl restart demo --role replica --scheduled 2026-05-06T03:00\n",
                          restart);
  make.members(again);
  make.role(again);
  again.add_flag("--any", v.any, "only one of the members, chosen at random");
  again.add_option("--scheduled", v.scheduled, "a timestamp, or now")->type_name("WHEN");
  again.add_option("--pg-version", v.pg_version, "only servers older than this")
      ->type_name("VERSION");
  again.add_flag("--pending", v.pending, "only members with a pending restart");
  again
      .add_option("--timeout",
                  v.restart_timeout,
                  "how long a start may take before a primary is failed over")
      ->type_name("TIME");
  make.running_work(again);
  make.dry_run(again);
  make.force(again);
  make.no_wait(again);
  again
      .add_flag("--rolling",
                v.rolling,
                "replicas first, then one switchover; stops if the cluster is degraded")
      ->excludes("--role", "--any", "--scheduled", "--timeout", "--no-wait");

  auto& anew = make.verb("reinit",
                         "Reinitialize replicas with a new base backup",
                         "  spiloctl reinit demo node3\n",
                         reinit);
  make.members(anew, "the cluster, then the replicas; --force requires members");
  make.force(anew,
             "skip the confirmation; cancel a running task; delete data that only this member has "
             "and the leader lacks");
  anew.add_flag("--from-leader", v.from_leader, "take the base backup from the leader");
  anew.add_flag("--wait", v.wait, "wait for the base backup (the default, unless --compat)");
  make.no_wait(anew);
  make.timeout(anew, "how long to wait for the base backup (24 hours)");

  auto& files = make.verb("reload",
                          "Read the local configuration files again",
                          "  spiloctl reload demo --force\n",
                          reload);
  make.members(files);
  make.role(files);
  make.force(files);

  auto& discard = make.verb("flush",
                            "Cancel a scheduled restart or switchover",
                            "  spiloctl flush demo switchover\n"
                            "  spiloctl flush demo node2 restart --force\n",
                            flush);
  make.words(discard,
             "the cluster, members, and at the end what to cancel",
             "[CLUSTER [MEMBER...]] restart|switchover");
  make.role(discard);
  make.force(discard);

  for (const bool on : {true, false}) {
    auto& sub = make.verb(
        on ? "pause" : "resume",
        on ? "Stop automatic failover and fencing (maintenance mode)" : "Leave maintenance mode",
        on ? "  spiloctl pause --wait\n" : "  spiloctl resume --wait\n",
        on ? pause : resume);
    make.cluster(sub);
    sub.add_flag("--wait", v.wait, "wait until all members have applied it");
  }
  auto& gone = make.verb("remove-member",
                         "Forget a member that is gone for good, and drop its slots",
                         "  spiloctl remove-member node3\n",
                         forget_member);
  make.words(gone, "the member; before it the cluster, if needed", "[CLUSTER] MEMBER");
  make.force(gone);

  auto& forget = make.verb(
      "remove",
      "Delete all that the store knows about a cluster; the databases stay. Stop its nodes first",
      "  spiloctl remove demo\n",
      remove);
  make.words(forget, "the cluster", "CLUSTER").expected(0, 1);
}

void add_lock(Builder& make) {
  auto& line = make.line();
  auto& sub = make.verb(
      "lock",
      "Run a command on one machine at a time, with a fencing token in $SPILO_LOCK_TOKEN",
      "  spiloctl lock migrate -- ./migrate.sh --all\n"
      "  spiloctl lock --no-wait --quiet report -- ./report.sh\n"
      "The exit code is that of the command, or 123: the lock was lost, and the command stopped;\n"
      "124: the lock was not acquired in time; 125: an error; 126, 127: the command can't be "
      "run.\n",
      [&line](App& app, const VerbOptions& options) {
        line.global.compat = false;  // it would replace the command's exit code
        return lock(app, options);
      });
  make.words(sub, "the lock, and the command with its arguments", "NAME -- COMMAND...");
  sub.add_option("--ttl", line.verb.ttl_s, "the lease: a dead holder blocks for this time (30 s)")
      ->check(CLI::PositiveNumber)
      ->type_name("SEC");
  make.timeout(sub, "how long to wait for another holder (no limit)");
  sub.add_flag("--no-wait", line.verb.no_wait, "give up if another process holds the lock")
      ->excludes("--timeout");
  sub.add_flag("-q,--quiet", line.verb.quiet, "don't report another holder");
}

void add_config(Builder& make) {
  auto& v = make.line().verb;
  auto& shown = make.verb(
      "show-config", "Show the cluster's configuration", "  spiloctl show-config\n", show_config);
  make.cluster(shown);
  make.format(shown, "yaml (the default) or json");

  auto& edit = make.verb("edit-config",
                         "Change the cluster's configuration, checked before it is written",
                         "  spiloctl edit-config                           in $EDITOR\n"
                         "  spiloctl edit-config -s ttl=20 -s loop_wait=5 --force\n"
                         "  spiloctl edit-config -p max_connections=200    a PostgreSQL parameter\n"
                         "  spiloctl edit-config -s standby_cluster=null   remove a key\n"
                         "  spiloctl edit-config --apply - --force < patch.yml\n",
                         edit_config);
  make.cluster(edit);
  edit.add_flag("-q,--quiet", v.quiet, "don't show the difference");
  edit.add_option("-s,--set", v.set, "set a key; the value is YAML, null removes it")
      ->type_name("KEY=VALUE")
      ->allow_extra_args(false);
  edit.add_option("-p,--pg", v.pg, "the same for a PostgreSQL parameter")
      ->type_name("NAME=VALUE")
      ->allow_extra_args(false);
  edit.add_option("--apply", v.apply_file, "merge this YAML file; - is standard input")
      ->type_name("FILE");
  edit.add_option("--replace", v.replace_file, "replace everything with this YAML file")
      ->type_name("FILE");
  make.force(edit);

  auto& shell = make.verb("completion",
                          "Print a completion script for the shell",
                          "  eval \"$(spiloctl completion bash)\"\n",
                          completion);
  make.words(shell, "bash or zsh", "bash|zsh");
}

// Each command that can change a cluster gets this option, and is then recorded as an event.
void add_reasons(CLI::App& root, std::size_t views, std::string& reason) {
  const auto commands = root.get_subcommands([](CLI::App*) { return true; });
  for (auto* command : std::span(commands).subspan(views))
    if (const auto& name = command->get_name();
        name != "lock" && name != "show-config" && name != "completion" && name != "remove")
      command->add_option("--reason", reason, "for `spiloctl events`; default: $SPILOCTL_REASON")
          ->type_name("TEXT");
}

// Each command without a format of its own can print its result as JSON.
void add_result_formats(CLI::App& root, Line& line) {
  for (auto* command : root.get_subcommands([](CLI::App*) { return true; })) {
    if (command->get_option_no_throw("--format") != nullptr) continue;
    const auto keep = [&line](const std::string& format) {
      line.format = format;
      line.has_result = true;
    };
    command->add_option_function<std::string>("-f,--format", keep, "text or json")
        ->type_name("FORMAT");
  }
}

}  // namespace

void add_verbs(CLI::App& root, Line& line) {
  Builder builder(root, line);
  add_views(builder);
  add_activity(builder);
  add_wait(builder);
  const auto views = root.get_subcommands([](CLI::App*) { return true; }).size();
  add_handovers(builder);
  add_upgrade(builder);
  add_standby(builder);
  add_actions(builder);
  add_lock(builder);
  add_config(builder);
  add_reasons(root, views, line.verb.reason);
  add_result_formats(root, line);
}

}  // namespace spilo::cli
