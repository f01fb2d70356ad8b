#include "datadir/cluster_memory.hpp"

#include <unistd.h>

#include <cstdlib>

#include "model/codec.hpp"
#include "spilo/core/json.hpp"

namespace spilo::pg {
namespace {

std::string file_in(const std::string& data_dir) {
  return data_dir + "/spilo.cluster.json";
}

std::string fence_note_in(const std::string& data_dir) {
  return data_dir + '/' + std::string(fence_note_name);
}

std::set<NodeName> read_node_names(const json::Value* list) {
  std::set<NodeName> names;
  if (list == nullptr || !list->is_array()) return names;
  for (const auto& item : *list->as_array())
    if (const auto* name = item.as_string(); name != nullptr && !name->empty())
      names.emplace(*name);
  return names;
}

json::Value list_node_names(const std::set<NodeName>& names) {
  auto list = json::Value::array();
  for (const auto& name : names) list.push(name.str());
  return list;
}

}  // namespace

ClusterMemory read_cluster_memory(const PgOptions& options) {
  ClusterMemory out;
  // Data that were restored from a backup contain this file, too, but from the time of the backup.
  if (exists(options.data_dir + "/recovery.signal")) return out;
  const auto text = read_file(file_in(options.data_dir));
  const auto document = text.has_value() ? json::parse(*text) : Result<json::Value>(text.error());
  if (document.has_error() || document->get_string("directory") != identity_of(options.data_dir))
    return out;
  out.members = read_node_names(document->find("members"));
  out.members.erase(options.name);
  if (document->get_string("scope") != options.scope.str() ||
      document->get_string("name") != options.name.str())
    return out;
  if (const auto* losses = document->find("losses"))
    out.losses = codec::parse_losses(json::dump(*losses));
  const auto number = [&](std::string_view key) {
    return static_cast<std::uint64_t>(document->get_int(key).value_or(0));
  };
  out.newest_grant = number("grant");
  out.sync = {number("sync_era"), number("sync_count")};
  out.status = {number("status_era"), number("status_count")};
  out.config = {number("config_era"), number("config_count")};
  out.origin = document->get_string("origin");
  out.elected = document->get_string("elected");
  out.by_hand = TimelineId{static_cast<std::uint32_t>(number("timeline_by_hand"))};
  out.streamed = TimelineId{static_cast<std::uint32_t>(number("streamed"))};
  out.followed = TimelineId{static_cast<std::uint32_t>(number("followed"))};
  out.followed_home = document->get_string("followed_home");
  out.led_itself = document->get_bool("led_itself");
  out.own_history = document->get_bool("own_history");
  out.from_outside = document->get_bool("from_outside");
  out.led_server = document->get_string("led_server");
  if (const auto* members = document->find("failsafe"))
    out.failsafe = codec::parse_failsafe(json::dump(*members)).value_or(out.failsafe);
  if (const auto* servers = document->find("servers_of_pause"))  // in the format of `failsafe`
    out.servers_of_pause =
        codec::parse_failsafe(json::dump(*servers)).value_or(out.servers_of_pause);
  out.promoted_in_pause = NodeName(document->get_string("promoted_in_pause"));
  return out;
}

bool has_copied_memory(const std::string& data_dir) {
  const auto text = read_file(file_in(data_dir));
  if (text.has_error()) return false;
  const auto document = json::parse(*text);
  return document.has_value() && document->get_string("directory") != identity_of(data_dir);
}

void forget_cluster_memory(const std::string& data_dir) {
  ::unlink(file_in(data_dir).c_str());
  remove_fence_note(data_dir);
}

NewFile fence_note(const std::string& data_dir, std::uint64_t grant) {
  return {fence_note_in(data_dir), std::to_string(grant) + ' ' + identity_of(data_dir) + '\n'};
}

std::uint64_t read_fence_note(const std::string& data_dir) {
  const auto text = read_file(fence_note_in(data_dir));
  if (text.has_error()) return 0;
  const std::uint64_t grant = std::strtoull(text->c_str(), nullptr, 10);
  return *text == fence_note(data_dir, grant).content ? grant : 0;
}

void remove_fence_note(const std::string& data_dir) {
  ::unlink(fence_note_in(data_dir).c_str());
}

NewFile cluster_memory_file(const PgOptions& options, const ClusterMemory& memory) {
  auto document = json::Value::object();
  document.set("scope", options.scope.str());
  document.set("name", options.name.str());
  document.set("directory", identity_of(options.data_dir));
  document.set("members", list_node_names(memory.members));
  if (const auto losses = json::parse(codec::dump_losses(memory.losses));
      losses.has_value() && !memory.losses.empty())
    document.set("losses", *losses);
  document.set("grant", static_cast<std::int64_t>(memory.newest_grant));
  document.set("elected", memory.elected);
  document.set("sync_era", static_cast<std::int64_t>(memory.sync.era));
  document.set("sync_count", static_cast<std::int64_t>(memory.sync.count));
  document.set("status_era", static_cast<std::int64_t>(memory.status.era));
  document.set("status_count", static_cast<std::int64_t>(memory.status.count));
  document.set("config_era", static_cast<std::int64_t>(memory.config.era));
  document.set("config_count", static_cast<std::int64_t>(memory.config.count));
  document.set("origin", memory.origin);
  document.set("timeline_by_hand", static_cast<std::int64_t>(to_int(memory.by_hand)));
  document.set("followed", static_cast<std::int64_t>(to_int(memory.followed)));
  document.set("followed_home", memory.followed_home);
  document.set("streamed", static_cast<std::int64_t>(to_int(memory.streamed)));
  document.set("led_itself", memory.led_itself);
  document.set("own_history", memory.own_history);
  document.set("from_outside", memory.from_outside);
  document.set("led_server", memory.led_server);
  if (const auto failsafe = json::parse(codec::dump_failsafe(memory.failsafe)))
    document.set("failsafe", *failsafe);
  if (const auto servers = json::parse(codec::dump_failsafe(memory.servers_of_pause)))
    document.set("servers_of_pause", *servers);
  document.set("promoted_in_pause", memory.promoted_in_pause.str());
  return {file_in(options.data_dir), json::dump(document), 0600};
}

}  // namespace spilo::pg
