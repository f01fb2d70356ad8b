// The key `events`: who changed what (libspilo/manual/monitoring.md). No decision depends on this key.
// Everything here is a pure function.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo::events {

// A client describes its command in this header, as the JSON of an Entry.
inline constexpr std::string_view command_header = "X-Spilo-Command";

// An empty field is unknown.
struct Entry {
  WallTime time{};
  std::string kind = {};  // "command", "setting" or "leader"
  std::string what = {};  // the command, or the name of the setting
  std::string old_value = {};
  std::string new_value = {};
  std::string outcome = {};  // of a command: "done", "refused", "failed" or "unknown"
  std::string user = {};     // as the client has named it
  std::string login = {};    // of the REST interface, which an agent has verified
  std::string address = {};
  std::string node = {};  // the member that has taken the request
  std::string reason = {};
  std::string id = {};  // a client and the members can each record a part of one command
  bool operator==(const Entry&) const = default;
};

// Cuts each text to its limit, and replaces its control characters.
Entry tidy(Entry entry);
json::Value entry_json(const Entry& entry);
Entry parse_entry(const json::Value& row);
// Such as "ttl: 30 -> 20".
std::string change_text(const Entry& entry);
// One line with all fields but the time.
std::string entry_line(const Entry& entry);

// One write of the key `config`.
struct ConfigWrite {
  json::Value before;
  json::Value after;
  bool certain = true;  // false: the store's answer was lost
};

class List {
 public:
  // A text that can't be understood gives an empty list.
  static List parse(std::string_view text);
  // Drops the oldest entries until the text is small: each read of the cluster includes this key.
  std::string dump() const;

  // The oldest comes first.
  std::vector<Entry> by_time() const;

  // Adds entries without an author for all that has changed since the last call. An empty `leader`
  // changes nothing.
  void catch_up(const json::Value& config, const std::string& leader, WallTime now);
  // Adds a command or a change of the leader, or completes its entry. A repetition changes nothing.
  void add(Entry entry);
  // Gives the settings of this write the time and the author of `author`. Call catch_up() first.
  void claim(const ConfigWrite& write, const Entry& author);

  bool operator==(const List&) const = default;

 private:
  // In the order of their recording, so that a machine with a wrong clock loses no entry.
  std::vector<Entry> entries_;
  // What the entries have told so far. No value: the list is new.
  std::optional<std::map<std::string, std::string>> settings_;
  std::string leader_;
};

}  // namespace spilo::events
