#include "setup/node_tools.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <boost/algorithm/string/erase.hpp>
#include <boost/algorithm/string/replace.hpp>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <sstream>

#include "control/base/cluster.hpp"
#include "control/base/command_record.hpp"
#include "control/base/silent_caller.hpp"
#include "setup/node_file.hpp"

namespace setup {
namespace {

Value json_in(const std::string& output) {
  // Notes on standard error stand before and after the JSON.
  std::istringstream lines(output);
  std::string text;
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with('[') || line.starts_with('{')) text.clear();
    text += line;
    const auto value = spilo::json::parse(text);
    if (value && (value->is_array() || value->is_object())) return *value;
  }
  return {};
}

// `unknown`: the result if spiloctl reports that the store has no such cluster.
Value answer_of(const Words& command, std::string& problem, const Value& unknown = {}) {
  const auto outcome = run_as_postgres(command);
  auto value = json_in(outcome.output);
  const bool is_failure = !outcome.ok() && value.is_object();
  if (!value.is_null() && !is_failure) return value;
  problem = value.get_string("message", outcome.words());
  return value.get_string("reason") == "no_cluster" ? unknown : Value();
}

std::optional<Array> rows_in(const Value& rows) {
  if (!rows.is_array()) return {};
  return *rows.as_array();
}

}  // namespace

Words as_postgres(Words command) {
  // A change of the user would clear the signal that ends the command with this process.
  command.insert(command.begin(),
                 {"setpriv",
                  "--reuid=postgres",
                  "--regid=postgres",
                  "--init-groups",
                  "--pdeathsig=keep",
                  "env",
                  "--chdir=/"});
  return command;
}

common::Outcome run_as_postgres(const Words& command, std::string_view input) {
  return common::run(as_postgres(command), 120s, input);
}

Value json_of(const Words& command, std::string& problem) {
  return answer_of(command, problem);
}

std::optional<Array> listed_members(const std::string& file, std::string& problem) {
  return rows_in(answer_of({"spiloctl", "-c", file, "list", "-f", "json"}, problem, Array{}));
}

std::optional<Array> listed_backups(const std::string& file, std::string& problem) {
  return rows_in(answer_of({"spilo-backup", "-c", file, "list", "--json"}, problem));
}

bool is_member_at(const Value& row, const std::string& address) {
  const auto host = row.get_string("Host");
  return host == address || host == '[' + address + ']';
}

std::string running_leader(const Array& members) {
  for (const auto& row : members) {
    const auto role = row.get_string("Role");
    if ((role == "Leader" && row.get_string("State") == "running") || role == "Standby Leader")
      return row.get_string("Member");
  }
  return {};
}

std::string running_leader(const std::string& file) {
  std::string problem;
  return running_leader(listed_members(file, problem).value_or(Array{}));
}

void record_event(const std::string& file, const std::string& command) try {
  namespace control = spilo::control;
  control::SilentCaller caller;
  control::CommandRecord record(caller, command, {});
  control::Cluster cluster(caller, control::read_settings({.file = file}, {}), {});
  cluster.load();  // finds a server of the store that answers; the record has only 2 s
  record.note_change();
  record.finish(control::Exit::done);
} catch (const spilo::control::Stop& stop) {
  fmt::print(stderr, "warning: `spiloctl events` lacks this command: {}\n", stop.message());
}

Value node_in(const Bundle& bundle) {
  const auto file = std::ranges::find(bundle.files, node_path(bundle.machine.name), &File::path);
  return file == bundle.files.end() ? Value() : parse_mapping(file->content, file->path);
}

Rehearsal::Rehearsal(const Bundle& bundle) {
  if (::mkdtemp(root_.data()) == nullptr || ::chmod(root_.c_str(), 0711) != 0)
    fail("can't create a directory in /run: {}", std::strerror(errno));

  for (auto file : bundle.files) {
    if (!file.path.starts_with(std::string(node_directory) + '/')) continue;
    for (const std::string path : {node_ca, node_certificate})
      boost::replace_all(file.content, path, root_ + path);
    put_file(root_, file);
  }
}

Rehearsal::~Rehearsal() {
  std::error_code ignored;
  std::filesystem::remove_all(root_, ignored);
}

std::string Rehearsal::with_final_paths(std::string text) const {
  boost::erase_all(text, root_);
  return text;
}

}  // namespace setup
