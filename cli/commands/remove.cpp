// The command `remove`: deletes everything that the store has about a cluster.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/cluster.hpp"

namespace spilo::cli {

using namespace std::chrono_literals;

namespace {

bool knows_nothing(ClusterView view) {
  view.index = dcs::Index{};
  view.read_started = TimePoint{};
  return view == ClusterView{};
}

// A leader in failsafe mode can run without any key of its own, so the table does not show it.
void warn_of_unlisted_leader(App& app, const ClusterView& view) {
  const auto& last = view.term.holder;
  if (view.leader || view.term.released || !view.failsafe || !view.failsafe->contains(last)) return;
  app.note(
      fmt::format("Warning: {} has not released the lock, and may still lead in failsafe mode. "
                  "Stop that node first: a new cluster could get a second primary.",
                  last.str()));
}

}  // namespace

Exit remove(App& app, const VerbOptions& options) {
  if (options.words.empty())
    throw WrongArguments("Which cluster is to be removed? It must be named here.");
  Cluster cluster(app, load_settings(app), cluster_word(options));
  auto& store = cluster.store();
  const Picture picture = cluster.load();
  if (knows_nothing(picture.view))
    throw Stop(Exit::error,
               fmt::format("{} has nothing about a cluster {}. Are the name and the namespace "
                           "right?",
                           cluster.where(),
                           cluster.name()));
  show_members(app, cluster, picture);
  if (!app.options().compat) warn_of_unlisted_leader(app, picture.view);

  // Several questions protect against a mistake, because a running cluster would lose its
  // configuration and its history.
  if (app.ask("Please confirm the cluster name to remove") != cluster.name())
    throw Stop(Exit::error, "Cluster names specified do not match");
  const std::string phrase = "Yes I am aware";
  if (app.ask(fmt::format("You are about to remove all that {} knows about {}; the databases "
                          "themselves stay. Please type: \"{}\"",
                          cluster.where(),
                          cluster.name(),
                          phrase)) != phrase)
    throw Stop(Exit::error, fmt::format("You did not exactly type \"{}\"", phrase));
  // The cluster may have started while the user was answering.
  const auto leader = picture.view.leader ? picture.view.leader : cluster.load().view.leader;
  if (leader && app.ask("This cluster is running. Please type the name of its leader") !=
                    leader->holder.str())
    throw Stop(Exit::error, "You did not specify the current leader of the cluster");

  const InterruptNotice notice(change_was_sent, app.options().compat);
  const auto erased = app.wait(store.erase_all(app.in(30s)));
  if (erased.has_error()) {
    const bool certain = is_certain(erased.error());
    throw Stop(
        certain ? Exit::error : Exit::unknown,
        fmt::format("Cluster {} could not be removed from {}: {}\n{}",
                    cluster.name(),
                    cluster.where(),
                    erased.error().text(),
                    certain ? "Nothing was changed." : "Some of it may be gone: try again."));
  }
  if (!app.options().compat) app.say(fmt::format("Cluster {} is removed.", cluster.name()));
  return Exit::done;
}

}  // namespace spilo::cli
