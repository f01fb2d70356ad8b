// The names of everything that the agent keeps for one data directory: the new copy, the files that
// the copy replaced, and markers. After a restart, the agent learns from the markers which work was
// interrupted.
#pragma once

#include <string>
#include <string_view>

#include "pg/base/options.hpp"
#include "spilo/core/error.hpp"

namespace spilo::pg {

class Places {
 public:
  // `data_dir`: as configured. If it is a link, the data directory is its target.
  Places(std::string data_dir, const PgOptions& options);

  // Chooses the place for the agent's files: beside the data directory if that can be renamed, else
  // inside it. Unfinished work stays at its place, so that a restarted agent finds it.
  void choose();
  // Updates the paths after a change of the options.
  void refresh() { use(std::string(inside_)); }
  // Creates the directory inside(), if the agent uses it.
  Result<void> make() const;

  const std::string& data_dir() const noexcept { return data_dir_; }
  const std::string& given_data_dir() const noexcept { return given_data_dir_; }
  // The agent's directory inside a data directory that can't be renamed. Empty if the data
  // directory can be renamed: then the agent's files are beside it.
  const std::string& inside() const noexcept { return inside_; }
  // The names of all directories that the agent creates or keeps begin with this path.
  const std::string& beside() const noexcept { return beside_; }
  const std::string& new_dir() const noexcept { return new_dir_; }
  // Copies of the files that pg_rewind is going to change.
  const std::string& kept_dir() const noexcept { return kept_dir_; }
  // WAL of a former primary that the archive has not taken yet.
  std::string unarchived_dir() const { return beside_ + ".unarchived"; }
  // The workspace of a major upgrade, and there the data of a node that needs a full copy.
  std::string upgrade_dir() const { return beside_ + ".upgrade"; }
  std::string other_version_dir() const { return upgrade_dir() + "/aside"; }
  const std::string& rewinding_marker() const noexcept { return rewinding_marker_; }
  const std::string& creating_marker() const noexcept { return creating_marker_; }
  // This file exists during a promotion. It contains the lowest number that the new timeline may
  // have.
  const std::string& promoting_marker() const noexcept { return promoting_marker_; }
  // This file exists while new_dir() belongs to the agent, which can then delete new_dir(). Without
  // the file, new_dir() might be a user's. The text of the file is the state of the copy.
  const std::string& copying_marker() const noexcept { return copying_marker_; }
  // This file exists from the start of a crashed standby until that standby has replayed all its WAL.
  // The file is empty, so that a full disk does not prevent the start.
  std::string crash_note() const { return data_dir_ + "/pg_wal/spilo.crashed"; }
  // The node's TLS files, while its data are replaced.
  const std::string& tls_copy() const noexcept { return tls_copy_; }
  const std::string& passfile() const noexcept { return passfile_; }
  const std::string& log_file() const noexcept { return log_file_; }

 private:
  void use(std::string in_data_dir);

  const PgOptions& options_;
  std::string given_data_dir_;
  std::string data_dir_;
  std::string inside_;
  std::string beside_;
  std::string new_dir_;
  std::string kept_dir_;
  std::string rewinding_marker_;
  std::string creating_marker_;
  std::string promoting_marker_;
  std::string copying_marker_;
  std::string tls_copy_;
  std::string passfile_;
  std::string log_file_;
};

// The name of the agent's directory inside a data directory that can't be renamed.
constexpr std::string_view own_entry = "spilo";
// True if `name` is the agent's own directory inside the data directory `directory`. It stays there
// when all other entries are moved. An entry with the same name but other contents belongs to the
// user.
bool is_own_entry(const std::string& directory, std::string_view name);

// True for "1764035161" and "1764035161.2", with which the agent ends the names of its directories.
// A name with another ending was chosen by a user.
bool is_stamp(std::string_view text);
// True if the agent has chosen this directory for pg_wal or a tablespace: PATH.spilo-<seconds>. From
// a directory that a user has chosen, the agent removes only the files of its server.
constexpr std::string_view place_suffix = ".spilo-";
bool own_place(std::string_view path);
// Precedes that suffix if the directory is below PATH, because it can't be beside it.
constexpr std::string_view place_below = "/copy";

}  // namespace spilo::pg
