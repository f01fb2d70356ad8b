#include "runtime/event_list.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "model/codec.hpp"
#include "model/public_settings.hpp"

namespace spilo::events {
namespace {

using Settings = std::map<std::string, std::string>;

constexpr std::size_t list_bytes_max = 24 * 1024;
constexpr std::size_t entries_min = 10;
constexpr std::size_t entries_of_one_write_max = 30;
constexpr std::size_t settings_of_section_max = 150;
constexpr std::size_t short_text = 100;
// An author's record follows its change within seconds, but the machines' clocks can differ.
constexpr auto same_change_within = std::chrono::minutes(10);

struct TextField {
  const char* name;
  std::string Entry::* member;
  std::size_t bytes_max;
};
constexpr TextField text_fields[] = {{"kind", &Entry::kind, 20},
                                     {"what", &Entry::what, 200},
                                     {"old", &Entry::old_value, short_text},
                                     {"new", &Entry::new_value, short_text},
                                     {"outcome", &Entry::outcome, 20},
                                     {"user", &Entry::user, short_text},
                                     {"login", &Entry::login, short_text},
                                     {"address", &Entry::address, short_text},
                                     {"node", &Entry::node, short_text},
                                     {"reason", &Entry::reason, 300},
                                     {"id", &Entry::id, 20}};

std::string printable(std::string text, std::size_t bytes_max) {
  if (text.size() > bytes_max) {
    auto end = bytes_max - 3;
    while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xc0) == 0x80) --end;
    text = text.substr(0, end) + "...";
  }
  for (auto at = json::first_bad_utf8(text); at != text.npos; at = json::first_bad_utf8(text))
    text[at] = '?';
  for (std::size_t at = 0; at < text.size(); ++at) {
    const auto byte = static_cast<unsigned char>(text[at]);
    if (byte < ' ' || byte == 0x7f) text[at] = ' ';
    // A terminal also obeys the controls from U+0080 to U+009F.
    if (byte == 0xc2 && static_cast<unsigned char>(text[at + 1]) < 0xa0) text.replace(at, 2, " ");
  }
  return text;
}

std::string value_text(const json::Value& value) {
  return value.is_string() ? *value.as_string() : json::dump(value);
}

// The text to show. If that is not the whole value, a line with a checksum follows: FNV-1a, cut to
// 16 bits so that it does not identify a secret.
std::string setting_text(const json::Value& value, std::string shown) {
  shown = printable(shown.empty() ? "\"\"" : std::move(shown), short_text);
  const auto whole = value_text(value);
  if (shown == whole) return shown;
  std::uint32_t hash = 0x811c9dc5;
  for (const char letter : whole) hash = (hash ^ static_cast<unsigned char>(letter)) * 0x1000193;
  return fmt::format("{}\n{:x}", shown, (hash >> 16) ^ (hash & 0xffff));
}

// `shown` has the structure of `value`, without its secrets.
Settings flattened(const std::string& path, const json::Value& value, const json::Value& shown) {
  const auto* members = value.as_object();
  if (members == nullptr || (members->empty() && !path.empty()))
    return {{path, setting_text(value, value_text(shown))}};

  Settings out;
  for (std::size_t i = 0; i < members->size() && out.size() <= settings_of_section_max; ++i) {
    const auto& [name, member] = (*members)[i];
    const auto key = printable(path.empty() ? name : path + "." + name, short_text);
    out.merge(flattened(key, member, (*shown.as_object())[i].second));
  }
  if (out.size() <= settings_of_section_max || path.empty()) return out;
  return {{path, setting_text(value, fmt::format("({} entries)", members->size()))}};
}

Settings settings_in(const json::Value& config) {
  return config.is_object() ? flattened("", config, public_config(config)) : Settings();
}

// Replaces the members of each section that `other` has as one value, as it has a large section.
void fold_like(const Settings& other, Settings& settings) {
  for (const auto& [name, value] : other) {
    const auto first = settings.lower_bound(name + "."), last = settings.lower_bound(name + "/");
    const bool is_flat = other.lower_bound(name + ".") == other.lower_bound(name + "/");
    if (first == last || !is_flat || value == "{}" || settings.contains(name)) continue;
    const auto count = std::distance(first, last);
    settings.erase(first, last);
    settings[name] = fmt::format("({} entries)", count);
  }
}

std::vector<Entry> changes_between(Settings before, Settings after, Entry author) {
  fold_like(after, before);
  fold_like(before, after);
  std::set<std::string> names;
  for (const auto* settings : {&before, &after})
    for (const auto& [name, value] : *settings) names.insert(name);
  const auto value_in = [](const Settings& settings, const std::string& name) {
    const auto found = settings.find(name);
    return found == settings.end() ? std::string() : found->second;
  };

  // A large change must not push the other entries out. The modes have no dot, and go first.
  std::vector<std::string> changed;
  for (const auto& name : names)
    if (value_in(before, name) != value_in(after, name)) changed.push_back(name);
  std::stable_partition(
      changed.begin(), changed.end(), [](auto& name) { return !name.contains('.'); });
  if (changed.size() > entries_of_one_write_max) {
    const auto rest = changed.size() - entries_of_one_write_max + 1;
    changed.resize(entries_of_one_write_max);
    changed.back() = fmt::format("{} further settings", rest);
  }

  std::vector<Entry> out;
  author.kind = "setting";
  author.outcome.clear();
  author.id.clear();
  for (const auto& name : changed) {
    const auto old_value = value_in(before, name);
    const auto new_value = value_in(after, name);
    author.what = name;
    author.old_value = old_value.substr(0, old_value.find('\n'));
    author.new_value = new_value.substr(0, new_value.find('\n'));
    out.push_back(tidy(author));
  }
  return out;
}

bool is_same_change(const Entry& one, const Entry& other) {
  return one.kind == other.kind && one.what == other.what && one.new_value == other.new_value &&
         std::chrono::abs(one.time - other.time) < same_change_within;
}

}  // namespace

Entry tidy(Entry entry) {
  for (const auto& field : text_fields)
    entry.*field.member = printable(std::move(entry.*field.member), field.bytes_max);
  return entry;
}

json::Value entry_json(const Entry& entry) {
  auto row = json::Value::object();
  row.set("time", codec::dump_wall_time(entry.time));
  for (const auto& field : text_fields)
    if (!(entry.*field.member).empty()) row.set(field.name, entry.*field.member);
  return row;
}

Entry parse_entry(const json::Value& row) {
  Entry entry;
  entry.time = codec::parse_wall_time(row.get_string("time")).value_or(WallTime());
  for (const auto& field : text_fields) entry.*field.member = row.get_string(field.name);
  return tidy(std::move(entry));
}

std::string change_text(const Entry& entry) {
  if (entry.old_value.empty() && entry.new_value.empty()) return entry.what;
  const auto shown = [](const std::string& value) { return value.empty() ? "(none)" : value; };
  return fmt::format("{}{}{} -> {}",
                     entry.what,
                     entry.what.empty() ? "" : ": ",
                     shown(entry.old_value),
                     shown(entry.new_value));
}

// The quotes keep a user's text from looking like a further field.
std::string entry_line(const Entry& entry) {
  auto line = fmt::format("{} {}", entry.kind, change_text(entry));
  const auto add = [&line](const char* name, const std::string& text) {
    if (text.empty()) return;
    line += fmt::format("; {} \"", name);
    for (const char letter : text) {
      if (letter == '"' || letter == '\\') line += '\\';
      line += letter;
    }
    line += '"';
  };
  if (entry.kind == "command")
    line += fmt::format("; {}", entry.outcome.empty() ? "begun" : entry.outcome);
  if (entry.kind != "leader" && entry.user.empty()) line += "; unknown user";
  add("user", entry.user);
  if (entry.login != entry.user) add("login", entry.login);
  add("address", entry.address);
  add("member", entry.node);
  add("reason", entry.reason);
  return line;
}

List List::parse(std::string_view text) {
  List out;
  const auto document = json::parse(text);
  if (document.has_error()) return out;
  out.leader_ = document->get_string("leader");
  if (const auto* settings = document->find("settings"); settings && settings->is_object()) {
    out.settings_.emplace();
    for (const auto& [name, value] : *settings->as_object())
      out.settings_->emplace(name, value_text(value));
  }
  if (const auto* rows = document->find("events"); rows && rows->is_array())
    for (const auto& row : *rows->as_array()) out.entries_.push_back(parse_entry(row));
  return out;
}

std::string List::dump() const {
  auto document = json::Value::object();
  document.set("leader", leader_);
  if (settings_) document.set("settings", json::Object(settings_->begin(), settings_->end()));

  json::Array rows;
  auto bytes = json::dump(document).size() + std::string_view(R"(,"events":[])").size();
  for (auto entry = entries_.rbegin(); entry != entries_.rend(); ++entry) {
    auto row = entry_json(*entry);
    bytes += json::dump(row).size() + 1;
    if (bytes > list_bytes_max && rows.size() >= entries_min) break;
    rows.push_back(std::move(row));
  }
  std::ranges::reverse(rows);
  return json::dump(document.set("events", std::move(rows)));
}

std::vector<Entry> List::by_time() const {
  auto out = entries_;
  std::ranges::stable_sort(out, {}, &Entry::time);
  return out;
}

void List::catch_up(const json::Value& config, const std::string& leader, WallTime now) {
  if (config.is_object()) {
    auto settings = settings_in(config);
    if (settings_)
      for (auto& entry : changes_between(*settings_, settings, {.time = now}))
        entries_.push_back(std::move(entry));
    settings_ = std::move(settings);
  }
  if (leader.empty() || leader == leader_) return;
  if (!leader_.empty())
    entries_.push_back(
        tidy({.time = now, .kind = "leader", .old_value = leader_, .new_value = leader}));
  leader_ = leader;
}

void List::add(Entry entry) {
  entry = tidy(std::move(entry));
  if (std::ranges::contains(entries_, entry)) return;
  const auto known = std::find_if(entries_.rbegin(), entries_.rend(), [&](const Entry& one) {
    if (entry.kind == "leader") return one.reason.empty() && is_same_change(one, entry);
    return one.id == entry.id && one.what == entry.what;
  });
  if (known == entries_.rend()) return entries_.push_back(std::move(entry));
  if (entry.kind == "leader") {
    *known = std::move(entry);
    return;
  }

  // A member has seen the client's address; the client knows only its host name.
  if (!entry.node.empty() && known->node.empty()) known->address = entry.address;
  if (!entry.outcome.empty()) known->outcome = entry.outcome;
  for (const auto& field : text_fields)
    if ((*known.*field.member).empty()) *known.*field.member = entry.*field.member;
}

void List::claim(const ConfigWrite& write, const Entry& author) {
  for (auto& entry : changes_between(settings_in(write.before), settings_in(write.after), author)) {
    if (std::ranges::contains(entries_, entry)) continue;
    const auto known = std::find_if(entries_.rbegin(), entries_.rend(), [&](const Entry& one) {
      return one.user.empty() && one.address.empty() && is_same_change(one, entry);
    });
    // Without such an entry, the list is new, or a later write has replaced the value.
    if (known != entries_.rend())
      *known = std::move(entry);
    else if (write.certain)
      entries_.push_back(std::move(entry));
  }
}

}  // namespace spilo::events
