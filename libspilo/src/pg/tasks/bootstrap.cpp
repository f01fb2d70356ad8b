#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <cstring>
#include <utility>

#include "base/files.hpp"
#include "base/versions.hpp"
#include "base/warn_of.hpp"
#include "core/comma_list.hpp"
#include "create/initdb_defaults.hpp"
#include "create/private_socket.hpp"
#include "datadir/creation_tag.hpp"
#include "impl.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;
namespace asio = boost::asio;

namespace {

std::string creating_mark(const SystemId& id) {
  return "a new cluster is being created: " + id.str() + "\n";
}

constexpr std::string_view begun_mark = "a new cluster is being created\n";
constexpr std::string_view restoring_mark = "a new cluster is being created by a program\n";

// Marks a backup in data_dir as incomplete if bootstrap.method has failed, because its program may
// ignore --datadir. The files stay, because a person may have restored them. After a success, removes
// the marker of an earlier attempt.
Result<void> update_backup_marker(const Places& places,
                                  const NewCopy& copy,
                                  DataDirectory& data,
                                  bool failed) {
  struct stat info{};
  if (::stat(places.creating_marker().c_str(), &info) != 0) return {};
  if (failed) end_writers_of(places.new_dir());
  // The files of an interrupted copy count as an empty data_dir only while they have their own marker.
  if (copy.half_written() || data.mixed_files() == failed) return {};
  if (!exists(places.data_dir() + "/backup_label") || !exists(places.data_dir() + "/PG_VERSION"))
    return {};
  // A program that fails may have moved an older backup here. But a success proves nothing about older files.
  if (!failed && copy.has_older_cluster(WallTime(std::chrono::seconds(info.st_mtim.tv_sec))))
    return {};
  return data.mark_rewinding(failed);
}

Error data_came_back() {
  return Error(errc::conflict, "data_dir got data meanwhile: the new cluster is not used");
}

Result<void> add_creation_tag(const std::string& directory) {
  const auto tag = creation_tag(directory);
  ::rmdir(tag.c_str());  // a snapshot can include the tag of its original
  if (::mkdir(tag.c_str(), 0700) != 0) return file_error("create", tag);
  sync_directory(directory);
  return {};
}

// Without a password and without rules of the user, only `trust` would admit the agent.
Result<void> check_superuser_login(const PgOptions& options, const Configuration& configuration) {
  const auto& settings = configuration.settings();
  const bool has_rules = !settings.pg_hba.empty() || settings.own_hba_file ||
                         initdb_has_auth(options) ||
                         exists(configuration.directory() + "/pg_hba.conf");
  if (has_rules || !options.superuser.password.empty()) return {};
  return Error(errc::invalid_argument,
               "the superuser of a new cluster needs a password: set "
               "postgresql.authentication.superuser.password. Or admit the agent in "
               "postgresql.pg_hba, for example with `local all postgres peer` and "
               "postgresql.use_unix_socket: true");
}

}  // namespace

// If the creation of a new cluster was interrupted, moves its data directory aside, so that the
// creation can start again. Such a cluster was never in use. A marker file has the cluster's system
// identifier, so that no other cluster is moved.
void PgController::Impl::recover_interrupted_bootstrap() {
  const auto mark = read_file(places.creating_marker());
  const auto control = read_control_file(options.data_dir);
  // Without the marker file, no creation was interrupted. If pg_control exists but can't be read
  // now, the next call tries again.
  if (mark.has_error() || (control.has_error() && exists(options.data_dir + "/PG_VERSION"))) return;
  // A cluster from a backup has the system identifier of its original, whose data may have come back.
  // So the second line identifies the files. The markers of older versions lack this line.
  const auto files = tagged_identity(options.data_dir);
  const bool is_ours = control.has_value() && (*mark == creating_mark(control->system_id) ||
                                               *mark == creating_mark(control->system_id) + files);
  if (!is_ours) {
    // Older versions also write begun_mark before they run a program.
    if (*mark == restoring_mark ||
        (*mark == begun_mark && !options.bootstrap_method.command.empty())) {
      const auto marked = update_backup_marker(places, copy, data, true);
      if (marked.has_error()) return log.error("{}", marked.error().text());
    }
    log.warning("the creation of a cluster was interrupted ({}) before it was in place",
                places.creating_marker());
    ::unlink(places.creating_marker().c_str());
    return;
  }
  log.warning("the creation of this cluster was interrupted ({}): it is set aside",
              places.creating_marker());
  end_writers_of(post_bootstrap_mark(places.data_dir()));
  const auto killed = postmaster.kill_now();
  if (killed.has_error()) {
    log.error("{}", killed.error().text());
    return;
  }
  postmaster.ended(postmaster.pid());
  const auto moved = data.move_aside(options.data_dir, "failed");
  if (moved.has_error()) {
    log.error("{}", moved.error().text());
    return;
  }
  ::unlink(places.creating_marker().c_str());
}

Async<void> PgController::Impl::bootstrap(ha::Task task) {
  NodeView view;
  directory_observer.look(view);
  if (view.data_dir != NodeView::DataDir::empty)
    co_return Error(
        errc::invalid_argument,
        fmt::format("a new cluster needs an empty data_dir: {}",
                    view.problem.empty() ? options.data_dir + " has one already" : view.problem));

  // Check first whether the data directory can be replaced. If the creation fails, its files must
  // be moved out of the way.
  const auto possible = data.may_replace();
  if (possible.has_error()) co_return possible.error();
  bootstrapping = true;
  created.clear();

  const auto began = clock.wall_now();
  // A reload can change the options while the program runs.
  const auto method = options.bootstrap_method;
  auto done = co_await bootstrap_steps(task, method);
  bootstrapping = false;
  if (done.has_value()) co_return done;

  // The files of the new cluster have only partly been moved into the data directory. The next task
  // completes this. It needs the marker file, which says that the cluster is incomplete.
  if (data.exchanging()) co_return done;
  const bool begun_in_place = method.no_params && exists(options.data_dir);
  // A volume may have been mounted meanwhile, or a person may have moved the data back. This can
  // happen at any step, also during the hours of a recovery.
  const auto present = tagged_identity(options.data_dir);
  // The program itself may have moved an older backup here.
  const bool is_older =
      copy.has_older_cluster(began) && !exists(options.data_dir + "/backup_label");
  const bool came_back = created.empty()
                             ? !method.no_params || !exists(places.creating_marker()) || is_older
                             : !present.empty() && present != created;
  const bool is_ours = !came_back && (begun_in_place || exists(options.data_dir + "/PG_VERSION"));
  // The server of the new cluster may also run in a directory that a volume has hidden.
  if (is_ours || !created.empty()) {
    auto killed = postmaster.kill_now();
    if (killed.has_error()) log.error("{}", killed.error().text());
    postmaster.ended(postmaster.pid());
  }

  if (is_ours) {
    end_writers_of(options.data_dir);
    const bool has_more = copy.finds_cluster_to_keep(began, !created.empty());
    // The program may have moved the only copy of a backup here.
    const bool keeps = has_more || copy.has_older_cluster(began);
    auto moved = data.move_aside(options.data_dir, has_more ? "found" : "failed");
    if (moved.has_error()) co_return done;  // the marker stays: the cluster is incomplete
    // Failed attempts can repeat for hours, so keep only the directory of the latest one.
    const auto before = keeps ? std::string() : std::exchange(kept_failure, *moved);
    if (!before.empty()) {
      log.info("removing {}, the files of the attempt before", before);
      auto removed = co_await data.remove(before);
      warn_of(log, removed);
    }
  }

  ::unlink(places.creating_marker().c_str());
  co_return done;
}

// Checks that no other process uses PostgreSQL's port. Otherwise the server could not start after
// hours of copying or creating its data.
Result<void> PgController::Impl::check_port() {
  if (postmaster.live()) return {};  // our own server uses the port
  for (auto& host : split_list(options.listen)) {
    if (host == "*") host = "0.0.0.0";
    if (host == "localhost") host = "127.0.0.1";
    boost::system::error_code ec;
    const auto address = asio::ip::make_address(host, ec);
    if (ec) continue;  // a host name: PostgreSQL reports a wrong one itself
    const asio::ip::tcp::endpoint where(address, static_cast<std::uint16_t>(options.port));
    asio::ip::tcp::acceptor socket(background.executor());
    socket.open(where.protocol(), ec);
    if (ec) continue;
    socket.set_option(asio::ip::tcp::acceptor::reuse_address(true), ec);
    socket.bind(where, ec);
    if (ec == asio::error::address_in_use)
      return Error(
          errc::unavailable,
          fmt::format("port {} on {} is taken by another process; end that one (`ss -ltnp` "
                      "names it) or change postgresql.listen",
                      options.port,
                      host));
  }
  return {};
}

Async<void> PgController::Impl::prepare_after_initdb(Duration timeout) {
  PrivateSocket socket(session);
  auto more = socket.open(places.data_dir());
  if (more.has_error()) co_return more.error();
  // The WAL of a failed attempt would block the archive for the next one.
  more->emplace_back("--archive_mode=off");
  std::optional<Following> none;
  auto done = co_await start_server(true, none, timeout, std::move(*more));
  if (done.has_value()) done = co_await new_cluster.fill(false);
  if (done.has_value()) done = co_await stop_server(ha::StopMode::fast, false, 10min, true);
  co_return done;
}

// Completes the creation, and only then starts the server for clients.
Async<void> PgController::Impl::open_new_cluster(SyncNames names, Duration timeout) {
  if (tagged_identity(options.data_dir) != created) co_return data_came_back();
  const auto before = read_control_file(options.data_dir);
  if (before.has_error()) co_return before.error();
  // If this agent was frozen, another node may have created the cluster meanwhile.
  const auto allowed = may_write("complete the new cluster");
  if (allowed.has_error()) co_return allowed.error();
  if (::unlink(places.creating_marker().c_str()) != 0 && errno != ENOENT)
    co_return file_error("remove", places.creating_marker());
  sync_directory(parent_of(places.creating_marker()));

  configuration.use_first_sync_names(std::move(names));
  std::optional<Following> none;
  const auto started = co_await start_server(true, none, timeout);
  // A server that has never run, for example because of a wrong pg_hba.conf, has no commits of
  // clients. Only then may bootstrap() set the data aside.
  const auto after = read_control_file(options.data_dir);
  const bool unused = postmaster.child() == 0 && !postmaster.live() && after.has_value() &&
                      after->shut_down() && after->checkpoint == before->checkpoint;
  if (started.has_error() && unused) co_return started.error();
  ::rmdir(creation_tag(options.data_dir).c_str());
  created.clear();
  co_return started;
}

Async<void> PgController::Impl::bootstrap_steps(ha::Task task, DirectoryMethod method) {
  auto free = check_port();
  if (free.has_error()) co_return free.error();
  const bool restored = !method.command.empty();
  const auto admitted = restored ? Result<void>() : check_superuser_login(options, configuration);
  if (admitted.has_error()) co_return admitted.error();
  auto marked = write_file(places.creating_marker(), restored ? restoring_mark : begun_mark, 0600);
  if (marked.has_error()) co_return marked.error();

  const bool in_place = restored && method.no_params;
  auto work = restored ? make_restored(method) : new_cluster.run_initdb();
  auto made = co_await std::move(work);
  if (restored && !in_place) marked = update_backup_marker(places, copy, data, made.has_error());
  if (marked.has_error()) log.error("{}", marked.error().text());
  if (made.has_error()) co_return made.error();
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "bootstrap");

  const auto directory = in_place ? options.data_dir : places.new_dir();
  const auto control = read_control_file(directory);
  if (control.has_error())
    co_return control.error().in(
        fmt::format("what {} made is not usable", restored ? method.name : "initdb"));

  // A volume that was mounted meanwhile hides the marker.
  if (in_place ? !exists(places.creating_marker()) : !directory_observer.has_no_data())
    co_return data_came_back();
  marked = add_creation_tag(directory);
  created = tagged_identity(directory);
  if (marked.has_error()) co_return marked.error();

  marked = write_file(places.creating_marker(), creating_mark(control->system_id) + created, 0600);
  if (marked.has_error()) co_return marked.error();
  const auto let_in = configuration.add_bootstrap_hba(directory);
  if (let_in.has_error()) co_return let_in.error();
  if (!in_place) {
    auto swapped = copy.swap_in();
    if (swapped.has_error()) co_return swapped.error();
  }

  data.note_new_files();
  const auto fitting = co_await use_programs_of(major_of_data(options.data_dir));
  if (fitting.has_error()) co_return fitting.error();
  Result<void> prepared;
  if (restored)
    prepared = co_await recover_restored(std::move(method), true);
  else
    prepared = co_await prepare_after_initdb(task.timeout);
  if (prepared.has_error()) co_return prepared.error();
  co_return co_await open_new_cluster(task.sync_names, task.timeout);
}

}  // namespace spilo::pg
