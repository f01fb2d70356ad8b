#include "proxy/state.hpp"

#include <algorithm>
#include <utility>

#include "proxy/secrets.hpp"

namespace router::proxy {
namespace {

constexpr char report_message = '~';
constexpr std::size_t entry_key_size = 9;
// The module keeps each of three parts below 4 MB.
constexpr std::size_t largest_report = 32 << 20;
constexpr std::size_t most_names = 100'000, longest_statement_name = 4 * longest_name;

enum class Part : char {
  position = 1,
  locks,
  defaults,
  settings,
  channels,
  parsed,
  prepared,
  server,
  obstacle,
  restored,
};

std::string key_of(Part part, std::uint64_t number = 0) {
  return static_cast<char>(part) + int32(number >> 32) + int32(number);
}

// A newer module can know further reasons.
Reason reason_with(std::string_view label) {
  const auto* found = std::ranges::find(reason_texts, label, &ReasonText::label);
  return found == reason_texts.end() ? Reason::extension_state
                                     : static_cast<Reason>(found - reason_texts.begin());
}

}  // namespace

std::string ask_for_reports(std::string_view startup, bool with_positions) {
  return packet(std::string(startup.substr(4, startup.size() - 5)) + zero_ended("spilo.reports") +
                zero_ended(with_positions ? "2" : "1") + '\0');
}

bool SessionState::take(const Piece& piece, std::optional<std::string_view> parsed) {
  if (piece.type == '1') count_parse(parsed);
  if (piece.type == 'Z') names_.clear();
  if (piece.type != report_message) return false;

  if (piece.first && piece.last) {
    apply(piece.body);
  } else {
    partial_report_ += piece.body;
    if (partial_report_.size() > largest_report) violation("the server's report is too large");
    if (piece.last) apply(std::exchange(partial_report_, {}));
  }
  return true;
}

// The module does not see the name in a Parse, so it reports the number of the ParseComplete.
void SessionState::count_parse(std::optional<std::string_view> name) {
  ++parses_;
  if (!name || name->size() > longest_statement_name || names_.size() >= most_names)
    lost_name_ = true;
  else if (!name->empty())
    names_.emplace(key_of(Part::parsed, parses_), *name);
}

void SessionState::apply(std::string_view report) {
  Reader fields(report);
  if (fields.int32() != reports_++) violation("a report of the server is missing");
  while (!fields.rest().empty()) {
    const std::string key(fields.bytes(entry_key_size));
    apply(key, fields.value().value_or(""));
  }
}

void SessionState::apply(const std::string& key, std::string_view value) {
  const auto part = static_cast<Part>(key.front());
  const auto name = names_.find(key);
  const bool is_unnamed = part == Part::parsed && name == names_.end();

  if (part == Part::server) {
    server_start_ = hex(value);
  } else if (part == Part::restored) {
    restore_ = value == "d" ? Restore::done : Restore::behind;
  } else if (part == Part::obstacle) {
    Reader fields(value);
    obstacle_ = value.empty() ? std::nullopt : std::optional(reason_with(fields.text()));
    detail_ = value.empty() ? "" : fields.text();
  } else if (value.empty()) {
    parts_.erase(key);
    oversized_.erase(key);
  } else if (value.size() == 1 && (part == Part::parsed || part == Part::prepared)) {
    // Most clients never use their unnamed statement again. Such a use fails after a move.
    if (!is_unnamed) oversized_.insert(key);
  } else if (part == Part::parsed) {
    parts_[key] = zero_ended(is_unnamed ? "" : name->second).append(value);
  } else {
    parts_[key] = value;
  }
}

std::optional<Reason> SessionState::obstacle() const {
  if (!has_module()) return Reason::no_module;
  if (obstacle_) return obstacle_;
  if (!oversized_.empty()) return Reason::too_large;
  if (lost_name_) return Reason::statement;
  return std::nullopt;
}

bool SessionState::listens() const {
  return parts_.contains(key_of(Part::channels));
}

bool SessionState::has_locks() const {
  return parts_.contains(key_of(Part::locks));
}

std::optional<std::string_view> SessionState::text_of_statement(std::string_view name) const {
  const auto end = parts_.lower_bound(key_of(Part::server));
  for (auto at = parts_.lower_bound(key_of(Part::parsed)); at != end; ++at)
    if (Reader fields(at->second); fields.text() == name) return fields.text();
  return std::nullopt;
}

std::string SessionState::restore_request() const {
  std::string entries;
  for (const auto& [key, value] : parts_) entries.append(key + int32(value.size())).append(value);
  auto request = message('P', '\0' + zero_ended("--spilo restore 1 " + hex(entries)) + int16(0));
  if (!text_of_statement("")) request += message('C', 'S' + zero_ended(""));
  return request + message('S');
}

}  // namespace router::proxy
