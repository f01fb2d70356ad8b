// The configuration of the local server: its settings, the files that have them, and what
// PostgreSQL says about them.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/disk_writer.hpp"
#include "model/sync_names.hpp"
#include "pg/part.hpp"
#include "settings/accepted_files.hpp"
#include "settings/consumer_settings.hpp"
#include "settings/recovery_target.hpp"
#include "settings/settings.hpp"

namespace spilo::pg {

constexpr const char* sync_parameter = "synchronous_standby_names";
constexpr const char* dynamic_config_file = "/patroni.dynamic.json";  // in a data directory

class Configuration : Part {
 public:
  explicit Configuration(const Context& context);

  // ---- configuration.cpp ----
  // Computes PostgreSQL's settings for this role. A standby leader keeps its restore_command after
  // `standby_cluster` is removed. Its promotion then restores the rest of the other site's archive.
  void apply(std::string_view role);
  // Whether this former standby leader keeps its restore_command for its promotion.
  bool keeps_site_restore_command() const;
  // Call this once the server is a primary, or follows a member. True: call apply() again.
  bool drop_site_restore_command();
  // Lets a replica use the other site's restore_command again, for its promotion. True: call
  // apply() again.
  bool regain_site_restore_command();
  const Settings& settings() const noexcept { return settings_; }
  const RecoveryTarget& target() const noexcept { return target_; }
  // Sets the standbys that commits wait for in synchronous mode.
  void use_sync_names(SyncNames names);
  // For the start of a primary. A new cluster can get its synchronous mode only with its stored
  // configuration. So until end_first_wait(), the names apply in each mode, unless the user has others.
  void use_first_sync_names(SyncNames names);
  void end_first_wait() noexcept { first_wait_ = FirstWait::none; }
  void note_missing_config() noexcept {
    if (!sync_names_known_) first_wait_ = FirstWait::perhaps_begun;
  }
  // Keeps the standbys that an earlier agent has set for the running primary.
  void adopt_sync_names(SyncNames names);
  // Call this when synchronous mode is switched off. From then on commits wait for no standby,
  // until use_sync_names() is called again.
  void drop_sync_names() { sync_names_ = SyncNames{}; }
  const SyncNames& sync_names() const noexcept { return sync_names_; }
  bool knows_sync_names() const noexcept { return sync_names_known_; }
  // Call this with the version of the running server. After a minor update it can be older than the
  // binaries, and would refuse their new parameters.
  void note_server_version(int version) noexcept { server_version_ = version; }

  // Writes all files, while another thread waits for the disk. `instead`: settings to write in place
  // of the present ones. A fenced standby gets no upstream, whatever `following` says.
  Async<void> write_beside(std::optional<Following> following,
                           TimePoint deadline,
                           Settings* instead = nullptr);
  // Writes the configuration, and lets PostgreSQL check it. An invalid value must not prevent a
  // start, so it is replaced by the value that PostgreSQL accepted last, or by the default.
  Async<void> validate(std::optional<Following> following);
  Result<void> write_passfile() const;
  // `planned`: the configuration is for a cluster that does not exist yet. Then it is not stored as
  // the cluster's last known configuration.
  void note_planned(bool planned) noexcept { planned_ = planned; }
  bool is_planned() const noexcept { return planned_; }
  // `keep`: leave the recovery settings in postgresql.auto.conf as they are.
  void keep_recovery_conf(bool keep) noexcept { keeps_recovery_conf_ = keep; }
  // Adds the lines of bootstrap.pg_hba to the file that the server will read. `made`: the new data
  // directory.
  Result<void> add_bootstrap_hba(const std::string& made) const;
  // Saves this cluster's configuration in a new copy, which may have that of another site. The agent
  // can be restarted before it has written the other files.
  Result<void> save_dynamic_config_in(const std::string& copy) const;

  const std::string& directory() const noexcept { return config_dir_; }
  // True if the configuration files are not a part of the data directory, as on Debian.
  bool is_outside() const;
  std::string path() const;
  std::string base_path() const;  // of the file that path() includes, unless custom_conf is set
  ServerPlace place() const;
  std::string dynamic_config_path() const;
  // The upstream server in the configuration files that were written last. Empty: no file was
  // written yet, or the server is a primary.
  const std::optional<Following>& following() const noexcept { return following_; }
  void forget_following() { following_.reset(); }
  std::string last_conninfo() const;    // primary_conninfo in the file that an agent wrote last
  std::string restore_command() const;  // as it is configured
  // Whether a person has written a recovery target into the agent's postgresql.conf. Another
  // postgresql.conf keeps its settings, because the agent renames and includes it.
  bool would_lose_target() const;
  bool restores() const { return !restore_command().empty(); }
  // The values that the next start must raise: PostgreSQL refuses to start a replica with lower
  // values than its primary had, and a primary without room for its prepared transactions.
  std::vector<Assignment> raised_parameters(bool as_primary) const;
  // Returns the value of this parameter on the command line of the next start, which overrides the
  // files. Nothing: the parameter is not on the command line.
  std::optional<std::string> on_command_line(const std::string& name) const;
  // Reads a parameter from the configuration files of a server that is down.
  Async<std::string> in_files(std::string name) const;
  // Like in_files(), but returns the primary's value if the configured value depends on the role.
  Async<std::string> of_primary(std::string name) const;

  // ---- judged_files.cpp ----
  // Lets the running server read its files again. If PostgreSQL refuses a line in these files, it may
  // apply no change at all. Then this function writes one file without the refused lines. The server
  // uses that file until a later call finds no refused line. A refused line in postgresql.auto.conf
  // becomes a comment.
  Async<void> load_files(pid_t server, TimePoint deadline);
  // Saves the configuration that the running server has accepted. With `complain`, also reports
  // what the server refuses in its files.
  Async<void> judge(bool complain);
  // Calls judge() in the background, but only once after the server has read its files.
  void judge_once(pid_t server, const std::string& loaded_at);
  // After this call, PostgreSQL checks lines of pg_hba.conf and pg_ident.conf again that it has
  // refused before. They may be valid by now, for example because a missing certificate was added.
  void forget_refused_lines() { refused_lines_.clear(); }
  // Reports why PostgreSQL refuses the setting or file `what`. An empty reason means that
  // PostgreSQL accepts it again.
  void refuse(const std::string& what, std::string why);
  std::string problems() const { return refusals_.all(); }
  // Returns the settings with which PostgreSQL started last. But parameters that identify this
  // node, and synchronous_standby_names, have their current values.
  std::optional<Settings> accepted_settings() const;
  void swap(Settings& other) { std::swap(settings_, other); }
  // Moves pg_hba.conf and postgresql.auto.conf aside, because an administrator may have made a
  // mistake in them. The accepted pg_hba.conf takes the place of the moved one. Fails if that is
  // impossible.
  Async<void> set_files_aside();
  void put_back_files() const;

 private:
  // Whether commits of a new cluster wait for a standby before the cluster has a synchronous mode.
  enum class FirstWait {
    none,
    perhaps_begun,  // by an earlier agent; the running server's names will tell
    own_names,      // the user's own synchronous_standby_names replaces the wait
    any_standby,
  };

  void place_sync_names();
  std::string own_sync_names() const;
  bool sets_awaited_slots() const;
  void add_consumer_parameters(Settings& used, const std::string& included) const;
  Async<void> leave_out_refused(TimePoint deadline);
  void tell_refused(const std::string& lines);
  Result<std::vector<NewFile>> files_for(const std::optional<Following>& following) const;
  std::string guarded_restore_command(std::string value, const Following& following) const;
  void add_cleaned_auto_conf(std::vector<NewFile>& out, mode_t mode, bool sets_sync_names) const;
  Result<void> add_base_file(std::vector<NewFile>& out, mode_t mode) const;
  Result<void> add_missing_hba(std::vector<NewFile>& out, mode_t mode) const;
  Async<void> save_judged(NewFile file);
  // Returns the file that is to be written now: the accepted lines, at one place or the other.
  std::optional<NewFile> judge_rules(const std::string& what,
                                     const std::string& path,
                                     const std::string& text,
                                     const Result<Rows>& answer);
  std::vector<std::string> files_set_aside() const;

  DiskWriter writer_{clock_, background_};

  std::string config_dir_;
  Settings settings_;
  RecoveryTarget target_{context_, settings_};
  std::vector<std::string> told_warnings_;  // about `settings_`: each is logged once
  std::string site_restore_command_;        // see apply()
  std::string last_site_command_;           // see regain_site_restore_command()
  SyncNames sync_names_;
  bool sync_names_known_ = false;
  FirstWait first_wait_ = FirstWait::none;
  int server_version_ = 0;  // of the server that reads the files next; 0: unknown
  bool planned_ = false;
  bool keeps_recovery_conf_ = false;
  std::optional<Following> following_;
  std::string validated_;           // configuration that PostgreSQL accepted
  std::string refused_parameters_;  // why some of `settings_` were refused
  std::string left_out_;            // the refused lines that the running server does not get
  int writes_ = 0;                  // how many times write_beside() has written the files
  AcceptedFiles accepted_;
  Refusals refusals_;
  std::map<std::string, std::string> refused_lines_;  // refused contents of pg_hba and pg_ident
  pid_t judged_of_ = 0;                               // the postmaster whose files were judged last
  std::string judged_at_;                             // when that postmaster read its files
};

}  // namespace spilo::pg
