// The commands `remove` and `remove-member`: they make the store forget a cluster, or one member.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/administer/removal.hpp"
#include "control/members/remove_member.hpp"

namespace spilo::cli {

Exit remove(App& app, const VerbOptions& options) {
  if (options.words.empty())
    throw WrongArguments("Which cluster is to be removed? It must be named here.");
  Cluster cluster(app, load_settings(app), cluster_word(options));
  cluster.store();  // throws Stop with --node
  const Picture picture = cluster.load();
  require_keys(cluster, picture.view);
  show_members(app, cluster, picture);
  if (const auto last = unlisted_leader(picture.view); !last.empty() && !app.compat())
    app.note(
        fmt::format("Warning: {} has not released the lock, and may still lead in failsafe mode. "
                    "Stop that node first: a new cluster could get a second primary.",
                    last));

  // Several questions protect against a mistake, because a running cluster would lose its
  // configuration and its history.
  if (app.ask("Please confirm the cluster name to remove") != cluster.name())
    throw Stop(Exit::error, Reason::cancelled, "Cluster names specified do not match");
  const std::string phrase = "Yes I am aware";
  if (app.ask(fmt::format("You are about to remove all that {} knows about {}; the databases "
                          "themselves stay. Please type: \"{}\"",
                          cluster.where(),
                          cluster.name(),
                          phrase)) != phrase)
    throw Stop(
        Exit::error, Reason::cancelled, fmt::format("You did not exactly type \"{}\"", phrase));
  // The cluster may have started while the user was answering.
  const auto leader = picture.view.leader ? picture.view.leader : cluster.load().view.leader;
  if (leader && app.ask("This cluster is running. Please type the name of its leader") !=
                    leader->holder.str())
    throw Stop(
        Exit::error, Reason::member_leads, "You did not specify the current leader of the cluster");

  const InterruptNotice notice(change_was_sent, app.compat());
  remove_cluster(cluster);
  if (!app.compat()) app.tell({Exit::done, fmt::format("Cluster {} is removed.", cluster.name())});
  return Exit::done;
}

Exit forget_member(App& app, const VerbOptions& options) {
  if (options.words.empty() || options.words.size() > 2)
    throw WrongArguments("Name one member: `spiloctl remove-member [CLUSTER] MEMBER`");
  const auto& name = options.words.back();
  Cluster cluster(app, load_settings(app), options.words.size() == 2 ? cluster_word(options) : "");
  Picture picture = cluster.load();
  require_members(cluster, picture.view);
  if (!options.force) {
    show_members(app, cluster, picture);
    if (!app.confirm(fmt::format(
            "Drop the slots of {}? If it returns, it may need a new base backup", name)))
      throw Aborted("");
    picture = cluster.load();
  }
  const InterruptNotice notice(request_goes_on, app.compat());
  return app.tell(remove_member(cluster, picture.view, name));
}

}  // namespace spilo::cli
