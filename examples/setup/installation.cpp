#include "setup/installation.hpp"

#include <fcntl.h>
#include <pwd.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "setup/app_router.hpp"
#include "setup/etcd_files.hpp"
#include "setup/machine_checks.hpp"
#include "setup/node_file.hpp"
#include "setup/rebuild.hpp"

namespace setup {
namespace {

// Completes the node's file in the bundle, and returns the record of its installation.
Record prepare(Bundle& bundle, const std::string& root) {
  const auto& machine = bundle.machine;
  Record out{bundle.cluster, bundle.authority, machine.name, machine.address};
  for (auto& file : bundle.files) {
    if (!root.empty()) file.owner.clear();
    if (!machine.postgres || file.path != node_path(machine.name)) continue;

    const auto node = fit_to_machine(parse_mapping(file.content, file.path), root);
    file.content = node_text(node);
    out.data_dir = text_at(node, "postgresql.data_dir");
  }

  out.etcd = machine.etcd;
  out.revision = bundle.revision;
  out.units = bundle.units;
  out.files = checksums_of(bundle.files);
  out.nodes = bundle.nodes;
  out.members = bundle.members;
  return out;
}

void check_succession(Objections& out,
                      const Record& last,
                      const Record& next,
                      const Words& former_authorities) {
  const bool has_same_ca = last.authority == next.authority;
  const bool is_foreign =
      !has_same_ca && !std::ranges::contains(former_authorities, last.authority);
  if (last.address.empty() != next.address.empty())
    out.add("a machine of the cluster can't also be an application's machine. Use another machine");
  else if (is_foreign && last.address.empty())
    out.add(
        "this machine's router serves a cluster {} with another CA. To replace it, run `systemctl "
        "disable --now {}`, and delete {} and /var/lib/spilo-setup",
        last.cluster,
        router_unit(app_router),
        node_directory);
  else if (is_foreign)
    out.add(
        "this machine belongs to a cluster {} with another CA, from another `spilo-setup create` "
        "or `change-ca`. Install a bundle from the directory of that cluster, or use an empty "
        "machine. If that directory is lost, run `spilo-setup rebuild`",
        last.cluster);
  else if (last.name != next.name || last.address != next.address)
    out.add("this machine is {} at {}, but the bundle is for {} at {}. Use an empty machine",
            last.name,
            last.address,
            next.name,
            next.address);
  else if (has_same_ca && last.revision > next.revision)
    out.add("this machine has revision {} of its bundle, and this is the older {}. Copy it again",
            last.revision,
            next.revision);
  else if (last.etcd != next.etcd || last.data_dir.empty() != next.data_dir.empty())
    out.add("the bundle gives this machine other tasks than before. Use an empty machine");
  else if (last.data_dir != next.data_dir)
    out.add("the data of this node are in {}, not in {}. Put the former data_dir back",
            last.data_dir,
            next.data_dir);
}

void check_no_data(Objections& out, const Record& next, const std::string& root) {
  for (const auto& directory : Words{next.data_dir, next.etcd ? etcd_data : ""})
    if (!directory.empty() && has_entries(root + directory))
      out.add("{}{} has data that spilo-setup did not put there. Move them away", root, directory);
}

void settle_conflicts(Objections& out, FilePlan& plan, const InstallOptions& options) {
  for (const auto& path : plan.foreign)
    out.add("{}{} exists, and is not from spilo-setup. Move it away", options.root, path);

  for (auto file : plan.conflicts) {
    if (!options.keep_edited)
      out.add(
          "{}{} was edited, and the bundle changes it, too. Move your change to settings.yml and "
          "delete the file, or use --keep-edited and merge by hand",
          options.root,
          file.path);
    plan.edited.push_back(file.path);
    file.path += ".new";
    plan.writes.push_back(std::move(file));
  }
}

void warn_if_exposed(const std::string& directory) {
  struct stat status{};
  if (::stat(directory.c_str(), &status) == 0 && (status.st_mode & S_IXOTH) != 0)
    fmt::print(stderr,
               "warning: other users can enter {}, which has secrets. Delete it afterwards\n",
               directory);
}

// Puts the machine's installed certificate into the bundle. Returns false if it has none.
bool keep_certificate(Bundle& bundle, const std::string& root) {
  const auto installed = read_if_present(root + credentials_in("", bundle.machine).certificate);
  for (auto& file : bundle.files)
    if (installed && (file.path == node_certificate || file.path == etcd_certificate))
      file.content = *installed;
  return installed.has_value();
}

void provide_user(const char* name) {
  if (::getpwnam(name) != nullptr) return;
  const auto outcome =
      common::run({"systemd-sysusers", "--inline", fmt::format("u {0} - {0}", name)}, 60s);
  if (!outcome.ok()) fail("can't create the user {}: {}. Create it by hand", name, outcome.words());
  fmt::print("{:<8}the user {}\n", "create", name);
}

}  // namespace

Installation::Installation(const InstallOptions& options)
    : bundle(read_bundle(options.bundle)),
      credentials(credentials_in(options.bundle, bundle.machine)),
      root_(options.root) {
  const bool is_live = root_.empty();
  if (is_live) require_root();
  warn_if_exposed(options.bundle);
  use_plain_environment();
  ::umask(022);
  // The lock lasts as long as this process.
  if (is_live)
    ::flock(::open("/run/spilo-setup.lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600), LOCK_EX);

  last = read_record(root_);
  if (last && bundle.keeps_certificate && keep_certificate(bundle, root_))
    credentials.certificate = credentials_in(root_, bundle.machine).certificate;
  next = prepare(bundle, root_);
  begun = next;
  begun.units = last ? last->units : Words{};
  begun.files = last ? last->files : Checksums{};
  check(options);
}

void Installation::check(const InstallOptions& options) {
  Objections out;
  if (last) check_succession(out, *last, next, bundle.former_authorities);
  out.fail_if_any();

  if (!last) check_no_data(out, next, root_);
  files = plan_files(root_, bundle.files, begun.files);
  settle_conflicts(out, files, options);
  if (bundle.rebuilt && last && last->authority != next.authority)
    check_no_setting_is_lost(out, bundle.machine, files.writes, root_);
  if (!root_.empty()) return out.fail_if_any();

  check_machine(out, bundle, options.bundle);
  if (!bundle.machine.is_application()) check_fitness(out, bundle, !last, options.allow_old_etcd);
  out.fail_if_any();
  if (bundle.machine.postgres) check_node(out, bundle, !last, files.edited);
  if (bundle.machine.is_application()) check_app_router(out, bundle);
  out.fail_if_any();
}

bool Installation::changes(const std::string& path) const {
  const auto before = begun.files.find(path);
  const auto now = next.files.find(path);
  return now != next.files.end() && (before == begun.files.end() || *before != *now);
}

bool Installation::changes_files() const {
  return !files.writes.empty() || begun.files != next.files;
}

void Installation::write_files() const {
  // An etcd from an archive comes without its user.
  if (root_.empty() && next.etcd) provide_user("etcd");
  if (root_.empty() && bundle.machine.is_application()) provide_user(app_router_user);
  if (last != next) write_record(root_, begun);
  apply_plan(root_, files);
}

void Installation::complete() const {
  if (last != next) write_record(root_, next);
}

}  // namespace setup
