#include "pg/controller.hpp"

#include <unistd.h>

#include <boost/asio/this_coro.hpp>
#include <utility>

#include "base/versions.hpp"
#include "datadir/cluster_memory.hpp"
#include "diagnose/own_roles.hpp"
#include "impl.hpp"
#include "model/codec.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;
namespace asio = boost::asio;

namespace {
constexpr const char* load_time_question = "SELECT pg_conf_load_time()";
}

PgController::Impl::Impl(asio::any_io_executor executor, Clock& c, PgOptions o, Logger l)
    : clock(c),
      local(std::move(o)),
      options(local),
      log(l),
      background(std::move(executor), l),
      places(local.data_dir, options) {
  // Store the real path of the data directory in `local`, too, because `options` is made from
  // `local` again whenever the configuration changes.
  local.data_dir = options.data_dir = places.data_dir();
}

std::string_view PgController::Impl::role_of(bool as_primary,
                                             const std::optional<Following>& following) const {
  if (as_primary) return "primary";
  const auto& standby = dynamic.standby_cluster;
  const auto upstream = following ? host_and_port(following->conninfo) : std::string();
  return standby && upstream == standby->endpoint() ? "standby_leader" : "replica";
}

PgOptions PgController::Impl::merged_options() const {
  auto merged = with_dynamic(local, dynamic);
  if (fitting_programs && merged.bin_dir == fitting_programs->instead_of)
    merged.bin_dir = fitting_programs->place;
  return merged;
}

// Merges the cluster's configuration into this node's options. After that, PostgreSQL's programs
// may be in another directory, and may have another version. A running server needs them only at
// its next start.
void PgController::Impl::use_options() {
  auto next = merged_options();
  if (next.bin_dir != options.bin_dir || next.bin_name != options.bin_name) programs.note_move();
  options = std::move(next);
  programs.forget_moved(postmaster.alive());
  if (programs.major() != 0) apply_settings();
}

void PgController::Impl::close() {
  background.close();
  postmaster.stop_watching();
  callbacks.stop_watching();
  session.close();
  leader_session.close();
  disk.stop();
  background.cancel();
}

void PgController::Impl::apply_settings() {
  apply_settings(role_of(!postmaster.is_standby(), followed_now()));
}

void PgController::Impl::apply_settings(std::string_view role) {
  options = merged_options();
  configuration.apply(role);
  pending.ask_again();
}

Async<void> PgController::Impl::ensure_programs() {
  programs.forget_moved(postmaster.alive());
  if (programs.major() != 0) co_return Result<void>{};
  const auto found = co_await programs.look();
  if (found.has_error()) co_return found;
  // If no programs fit the data, the observation says so.
  (void)co_await use_programs_of(major_of_data(options.data_dir));
  if (programs.major() == 0) co_return Error(errc::unavailable, "the programs have just changed");
  apply_settings();
  co_return Result<void>{};
}

// An upgrade, a copy or a restore can bring data of another version than bin_dir has.
Async<void> PgController::Impl::use_programs_of(int major) {
  if (major == 0 || major == programs.major()) co_return Result<void>{};
  const auto configured = with_dynamic(local, dynamic);
  const auto place = co_await find_programs(configured, major, clock);
  if (place.has_error()) co_return place.error();
  if (*place == options.bin_dir) co_return Result<void>{};
  log.info("the data are of PostgreSQL {}: using the programs in {}", major, *place);
  fitting_programs = {configured.bin_dir, *place};
  use_options();
  const auto found = co_await programs.look();
  if (found.has_value()) apply_settings();
  co_return found;
}

Async<void> PgController::Impl::reload(bool asked) {
  const auto file = postmaster.live();
  const auto text_of = [](const std::string& path) {
    auto text = read_file(path);
    return text.has_value() ? std::move(*text) : std::string();
  };
  const auto own_files = [&] {
    std::string out;
    for (const auto& path : {configuration.path(),
                             configuration.directory() + "/pg_hba.conf",
                             configuration.directory() + "/pg_ident.conf"})
      out += text_of(path) + '\n';
    return out;
  };
  const auto before = own_files();
  configuration.forget_refused_lines();
  apply_settings();
  if (postmaster.is_standby()) {
    sync_commits.note_reload();
    configuration.use_sync_names(sync_commits.names_of_standby());
  }
  auto wanted = followed_with_present_account();
  // Without `use_slots`, the upstream drops this member's slot as soon as it is inactive.
  if (wanted && !configuration.settings().use_slots &&
      wanted->slot == codec::slot_name(options.name))
    wanted->slot.clear();
  // The new configuration may name another slot on the external server.
  if (wanted && role_of(false, wanted) == "standby_leader") {
    const auto& site = *dynamic.standby_cluster;
    wanted->slot =
        configuration.settings().use_slots && !without_remote_slot ? site.primary_slot_name : "";
    // Without the setting, a running stream keeps its name: commits there may wait for that name.
    if (!site.application_name.empty() && !wanted->conninfo.empty())
      wanted->conninfo =
          with_application_name(wanted->conninfo, external_name(site.application_name, options));
  }
  auto valid = co_await configuration.validate(wanted);
  if (valid.has_error()) co_return valid.error();
  reload_changed = asked || own_files() != before;
  if (!file) co_return Result<void>{};
  const auto loaded = co_await session.ask(load_time_question, answer_due(2s));
  const auto sent = co_await configuration.load_files(file->pid, TimePoint::max());
  if (sent.has_error()) co_return sent.error().in("reload");
  pending.ask_again();
  // The postmaster passes SIGHUP on to its child processes. Until that has happened, a session
  // shows the old settings, so wait for it.
  const auto limit = answer_due(2s);
  Duration pause = 1ms;
  while (loaded.has_value() && clock.now() < limit) {
    const auto now = co_await session.ask(load_time_question, limit);
    if (now.has_error() || now->text(0, 0) != loaded->text(0, 0)) break;
    if (!co_await sleep_until(clock, clock.now() + pause)) break;
    pause = std::min<Duration>(pause * 2, 50ms);
  }
  co_return Result<void>{};
}

Async<void> PgController::Impl::dispatch(ha::Task task) {
  const bool follows_server = !task.upstream.conn_url.empty() && task.fences == 0;
  if (follows_server || task.kind == ha::TaskKind::promote || task.as_primary) lift_fence();
  const bool starts = task.kind == ha::TaskKind::start || task.kind == ha::TaskKind::restart ||
                      task.kind == ha::TaskKind::rejoin || task.kind == ha::TaskKind::clone ||
                      task.kind == ha::TaskKind::bootstrap;
  if (starts && !postmaster.live()) {
    // A killed process that waits for the disk can still complete a write to these files. On a busy
    // disk this takes a moment.
    const auto limit = clock.now() + 2s;
    postmaster.ended(postmaster.pid());
    while (!postmaster.left_nothing() && clock.now() < limit) {
      const bool slept = co_await sleep_until(clock, clock.now() + 100ms);
      if (!slept) break;
      postmaster.ended(postmaster.pid());
    }
    if (!postmaster.left_nothing())
      co_return Error(errc::command_failed,
                      "processes of the old server still exist: they were killed, but may wait for "
                      "a disk that does not answer");
  }

  const bool trusts_files =
      task.kind == ha::TaskKind::start || (task.kind == ha::TaskKind::rejoin && !task.force);
  // Undo pg_rewind before a copy, too. The kept files can't undo what a configured program has changed.
  if ((trusts_files || task.kind == ha::TaskKind::rejoin) && rewind_undo.can_undo() &&
      !copy.program_unfinished()) {
    const auto undone = co_await rewind_undo.put_back();
    if (undone.has_error()) log.error("{}", undone.error().text());
  }

  // A copy replaces all files, also those of an interrupted pg_rewind.
  const bool keeps_files = trusts_files || task.kind == ha::TaskKind::restart;
  if (keeps_files && !postmaster.live() && !data.mixed_files()) {
    const auto found = co_await tablespaces.are_there(clock.now() + 10s);
    if (found.has_error()) co_return found;
  }

  const bool primary = (task.kind == ha::TaskKind::start && task.as_primary) ||
                       (task.kind == ha::TaskKind::restart && !postmaster.runs_as_standby());
  if (task.kind != ha::TaskKind::rejoin) without_remote_slot = false;
  if (task.kind == ha::TaskKind::bootstrap)
    configuration.use_sync_names({});  // until open_new_cluster()
  else if (starts && primary)
    configuration.use_first_sync_names(std::move(task.sync_names));
  else if (starts)
    configuration.use_sync_names(sync_commits.names_of_standby());

  // These tasks can give a running standby the other site's restore_command. For the rejoin of a standby
  // leader, see keep_site_commits(). For the time after promote-cluster, see restore_rest().
  const bool configures = task.kind == ha::TaskKind::reload || task.kind == ha::TaskKind::follow ||
                          (task.kind == ha::TaskKind::rejoin && !task.upstream.own_history);
  if (configures && !configuration.keeps_site_restore_command() && postmaster.live() &&
      postmaster.is_standby()) {
    const auto hidden = archive.put_own_wal_first(task);
    if (hidden.has_error()) log.warning("{}", hidden.error().text());
  }

  // The archive of another site can get more WAL at any time, and may be its only source.
  const bool of_other_site =
      dynamic.standby_cluster || task.upstream.remote || configuration.keeps_site_restore_command();
  const bool changes_leader = task.kind == ha::TaskKind::promote || task.fences != 0;
  if (changes_leader && configuration.restores() && !of_other_site) {
    const auto noted = co_await note_archive_misses_aside(clock, options.data_dir, "");
    if (noted.has_error()) co_return noted;
  }

  switch (task.kind) {
    case ha::TaskKind::bootstrap:
      co_return co_await bootstrap(task);
    case ha::TaskKind::clone:
      co_return co_await clone(task);
    case ha::TaskKind::start:
      co_return co_await start(task);
    case ha::TaskKind::stop:
      co_return co_await stop(task);
    case ha::TaskKind::restart:
      co_return co_await restart(task);
    case ha::TaskKind::promote:
      co_return co_await promote(task);
    case ha::TaskKind::follow:
      if (task.fences != 0) co_return co_await fence(task);
      co_return co_await follow(task);
    case ha::TaskKind::rejoin:
      co_return co_await rejoin.run(task);
    case ha::TaskKind::reload: {
      auto reloaded = co_await reload(task.force);
      if (!task.copy_slots.empty()) co_return co_await load_slots(task);
      if (reloaded.has_error() || !postmaster.live()) co_return reloaded;
      if (configuration.target().needs_restart() && !dynamic.pause) {
        log.warning(
            "restarting PostgreSQL: a recovery target needs the tags nofailover and nosync");
        co_return co_await restart(task);
      }
      const auto judged = co_await configuration.judge(true);
      if (judged.has_error()) log.debug("{}", judged.error().text());
      co_return reloaded;
    }
  }
  co_return Error(errc::unsupported, "unknown task");
}

Async<void> PgController::Impl::perform(ha::Task task) {
  if (::geteuid() == 0)
    co_return Error(errc::denied,
                    "PostgreSQL refuses to run as root, so the agent must not be root either");
  if (task_running) co_return Error(errc::conflict, "another task is running");

  task_running = true;
  demotion_called_off = false;
  auto ready = co_await disk.answers(answer_due(5s));
  if (ready.has_value()) ready = co_await ensure_programs();
  if (ready.has_value()) {
    places.choose();
    // On a full disk, places.make() can't create the agent's own directory. The server can still be
    // stopped or promoted.
    const bool builds = task.kind == ha::TaskKind::bootstrap || task.kind == ha::TaskKind::clone ||
                        task.kind == ha::TaskKind::rejoin;
    const auto made = places.make();
    if (made.has_error() && builds) ready = made;
    if (made.has_error() && !builds) log.warning("{}", made.error().text());
  }

  if (ready.has_value() && task.kind != ha::TaskKind::stop)
    ready = co_await copier.check_old_data(clock.now() + 1h);
  Result<void> done = ready;
  if (ready.has_value()) {
    copy.finish_swap();
    NodeView view;
    directory_observer.look(view);
    // Do not change a data directory that this agent can't use, for example a broken one. Only a
    // stop is possible.
    if (view.data_dir == NodeView::DataDir::unusable && task.kind != ha::TaskKind::stop) {
      done = Error(errc::denied, view.problem);
    } else {
      done = co_await dispatch(task);
    }
  }

  task_running = false;
  progress.clear();
  if (done.has_value() || done.error().is(errc::cancelled)) co_return done;
  if (co_await is_cancelled()) co_return Error(errc::cancelled, done.error().text());
  co_return done;
}

Async<void> PgController::Impl::write_memory(TimePoint deadline) {
  DiskWriter::Files files = [this] {
    std::vector<NewFile> wanted;
    if (memory_file) wanted.push_back(std::move(*memory_file));
    memory_file.reset();
    return wanted;
  };
  const auto written = co_await writer.write(std::move(files), deadline);
  remembering = false;
  if (written.has_error() && written.error().is(errc::cancelled)) co_return written;
  auto problem = written.has_error() ? written.error().text() : std::string();
  // A disk that is full or read-only refuses the file at each heartbeat.
  if (!problem.empty() && problem != memory_problem) log.warning("{}", problem);
  memory_problem = std::move(problem);
  co_return written;
}

PgController::PgController(asio::any_io_executor executor,
                           Clock& clock,
                           PgOptions options,
                           Logger logger)
    : impl_(std::make_shared<Impl>(
          std::move(executor), clock, std::move(options), std::move(logger))) {
  impl_->background.belongs_to(impl_);
}

PgController::~PgController() {
  impl_->close();
}

Async<NodeView> PgController::observe(TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->observe(deadline);
}
Async<RunningWork> PgController::running_work(TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->work_check.running_work(deadline);
}

Async<std::vector<LongJob>> PgController::long_jobs(TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->work_check.long_jobs(deadline);
}

Async<std::string> PgController::check_work(Spares spares) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->work_check.check(spares);
}

PlannedStops& PgController::planned_stops() noexcept {
  return impl_->work_check.stops;
}

void PgController::note_refused_logins(std::string warning) {
  if (warning == impl_->refused_logins) return;
  impl_->refused_logins = std::move(warning);
  impl_->background.changed();
}

Async<OwnRoles> PgController::own_roles(bool compares, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await ask_own_roles(self->session, self->options, compares, deadline);
}

Async<void> PgController::try_login(std::string conn_url,
                                    Credentials account,
                                    bool replicates,
                                    TimePoint deadline) {
  const auto self = impl_;
  co_return co_await try_login_to(
      self->others, self->clock, conn_url, account, replicates, deadline);
}

asio::awaitable<std::string> PgController::check_fitness(TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->fitness.check(deadline);
}
std::vector<std::string> PgController::lacks() const {
  return impl_->fitness.lacks();
}
std::vector<std::string> PgController::unknown_to_module() const {
  const auto names = impl_->fitness.unknown_to_module();
  return {names.begin(), names.end()};
}
Async<void> PgController::perform(ha::Task task) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->perform(std::move(task));
}
Async<void> PgController::sync_slots(SlotPlan plan, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  self->new_slots.look_after(plan.new_slots);
  co_return co_await self->slots.sync(std::move(plan), deadline);
}
Async<void> PgController::set_sync_names(SyncNames names, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  auto followed = self->followed_now();
  co_return co_await self->sync_commits.set(std::move(names), std::move(followed), deadline);
}
Async<void> PgController::set_gate(bool open, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->sync_commits.set_gate(open, deadline);
}
void PgController::configure(const DynamicConfig& config) {
  impl_->configuration.end_first_wait();
  if (impl_->dynamic == config && !impl_->configuration.is_planned()) return;
  impl_->configuration.note_planned(false);
  // Configuration::apply() notes whether this server leads the standby cluster. The leader may have
  // changed since the last call, so repeat the call before `standby_cluster` is removed.
  if (impl_->dynamic.standby_cluster && !config.standby_cluster && impl_->programs.major() != 0)
    impl_->apply_settings();
  // A pause may also have ended while no agent was running.
  const bool first = impl_->dynamic.document.is_null() && !config.document.is_null();
  if ((impl_->dynamic.pause || first) && !config.pause)
    impl_->background.spawn(save_end_of_pause(TimePoint::max()), "save the end of the pause");
  impl_->dynamic = config;
  if (!config.synchronous_mode) {
    impl_->sync_commits.note_drop();
    impl_->configuration.drop_sync_names();
  }
  impl_->use_options();
}
Async<void> PgController::save_end_of_pause(TimePoint deadline) {
  return impl_->saved_pause.end(impl_->configuration.dynamic_config_path(), deadline);
}
void PgController::configure_first_start(const DynamicConfig& planned) {
  configure(planned);
  impl_->configuration.note_planned(true);
}
void PgController::note_missing_config() noexcept {
  impl_->configuration.note_missing_config();
}
std::optional<DynamicConfig> PgController::last_config() const {
  const auto directory = impl_->copier.data_location();
  const auto text = read_file(directory + dynamic_config_file);
  if (text.has_error()) return {};
  auto document = json::parse(*text);
  if (document.has_error() || document->is_null()) return {};
  // The backup of a standby cluster names its external server. A cluster that is restored from this
  // backup must not follow that server.
  if (document->is_object() && exists(directory + "/recovery.signal"))
    document->erase("standby_cluster");
  return parse_dynamic_config(*document);
}
bool PgController::forget_copied_config() {
  // A cluster that is restored from a backup follows no other site: see last_config().
  const auto& dir = impl_->options.data_dir;
  const bool is_copy = has_copied_memory(dir) && !exists(dir + "/recovery.signal");
  // An interrupted copy may not have the other node's notes yet.
  if (!is_copy && !impl_->directory_observer.has_unfinished_first_copy()) return false;
  const auto last = last_config();
  if (!last || last->standby_cluster) return false;
  const auto path = impl_->configuration.dynamic_config_path();
  return ::rename(path.c_str(), (path + ".copied").c_str()) == 0;
}
std::string PgController::last_upstream() const {
  return host_and_port(impl_->configuration.last_conninfo());
}
std::string PgController::home() const {
  return home_of(impl_->copier.data_location());
}
void PgController::before_planned_stop(std::function<Async<void>(std::string reason)> prepare) {
  impl_->before_planned_stop = std::move(prepare);
}
void PgController::reconfigure(PgOptions options) {
  options.data_dir = impl_->local.data_dir;
  options.name = impl_->local.name;
  options.scope = impl_->local.scope;
  impl_->local = std::move(options);
  impl_->use_options();
  impl_->router_access.note_reload();
}
void PgController::on_hold(std::function<void(std::string)> announce) {
  impl_->for_holds.announce = std::move(announce);
}
void PgController::remember(const ClusterMemory& memory) {
  if (impl_->copier.keeps_data_aside()) {
    auto aside = impl_->options;
    aside.data_dir = impl_->copier.data_location();
    impl_->memory_file = cluster_memory_file(aside, memory);
  } else {
    impl_->memory_file = cluster_memory_file(impl_->options, memory);
  }
  // While the disk is busy, wait for the next observation, which leads to another call, or for
  // remembered().
  if (std::exchange(impl_->remembering, true)) return;
  impl_->background.spawn(impl_->write_memory(TimePoint::max()), "remember the cluster");
}
Async<void> PgController::remembered(TimePoint deadline) {
  const auto self = impl_;
  co_return co_await self->write_memory(deadline);
}
void PgController::may_write_until(TimePoint until) {
  impl_->may_write_until = until;
}

Async<bool> PgController::listens(std::string conn_url, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  auto where = parse_conninfo(conn_url.empty() ? self->observer.conninfo() : conn_url);
  if (!where) co_return Error(errc::unsupported, "this server follows no other server");
  co_return co_await accepts_connections(self->clock, std::move(*where), deadline);
}

Async<Duration> PgController::ask_leader(std::string conn_url, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->leader_session.ask(std::move(conn_url), deadline);
}

void PgController::leave_leader() {
  impl_->leader_session.close();
}

Async<void> PgController::test_disk(TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  co_return co_await self->disk.flushes(deadline);
}

Async<bool> PgController::leads(std::string conn_url, TimePoint deadline) {
  return member_leads(NodeName(), std::move(conn_url), deadline);
}

Async<bool> PgController::member_leads(NodeName member, std::string conn_url, TimePoint deadline) {
  const auto self = impl_;
  co_await asio::this_coro::throw_if_cancelled(false);
  ha::Upstream other;
  const bool external = member.empty() && !conn_url.empty();
  other.name = std::move(member);
  other.conn_url = conn_url.empty() ? self->observer.conninfo() : std::move(conn_url);
  if (other.conn_url.empty())
    co_return Error(errc::unsupported, "this server follows no other server");
  // A server that has not run yet under this agent has not told its system identifier.
  const auto control = read_control_file(self->options.data_dir);
  if (control.has_value()) self->observer.note_system_id(control->system_id);
  // An external standby on a timeline that our history lacks shows that its site was promoted. That site has a
  // primary at another address, or is about to get one.
  // But if our demotion was just called off, that site may have been demoted at the same time.
  const auto& last = self->observer.last();
  auto ours = TimelineId{};
  if (external && control.has_value() && !self->demotion_called_off)
    ours = std::max(
        {control->timeline, control->min_recovery_timeline, last ? last->timeline : TimelineId{}});
  const auto answer =
      co_await self->others.leads(std::move(other), self->observer.system_id(), deadline, ours);
  if (answer.has_value()) co_return *answer;
  // A demotion is also called off if the external server fails, and may lack our last commits. Its
  // address can still accept connections, for example at a proxy. That failure must not demote this site.
  if (external && self->demotion_called_off && !answer.error().is(errc::command_failed))
    co_return Error(errc::conflict, "it did not confirm the demotion: " + answer.error().text());
  co_return answer.error();
}
void PgController::set_aside_interrupted_creation() {
  impl_->places.choose();
  if (!exists(impl_->places.creating_marker())) return;
  impl_->copy.finish_swap();
  impl_->set_aside_unfinished();
  NodeView view;
  impl_->directory_observer.look(view);
  if (view.data_dir != NodeView::DataDir::unusable) impl_->recover_interrupted_bootstrap();
}
void PgController::end_moved_server() {
  if (impl_->postmaster.alive()) return;
  impl_->postmaster.find_moved();
  impl_->postmaster.end_moved();
}
Result<void> PgController::kill_now() {
  return impl_->postmaster.kill_now();
}
void PgController::on_change(std::function<void()> wake) {
  impl_->background.on_change(std::move(wake));
}
std::string PgController::progress() const {
  return impl_->progress;
}
void PgController::run_callback(std::string action, std::string role) {
  impl_->run_callback(action, role);
}

}  // namespace spilo::pg
