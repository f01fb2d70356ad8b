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
constexpr std::size_t longest_statement_name = 4 * longest_name;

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
  risks,
  committing,
  verdict,
  replay,
};

std::string key_of(Part part, std::uint64_t number = 0) {
  return static_cast<char>(part) + int64(number);
}

// Only a statement has a number other than 0.
std::uint64_t number_in(std::string_view key) {
  return Reader(key.substr(1)).int64();
}

std::string entry_of(const std::string& key, std::string_view value) {
  return (key + int32(value.size())).append(value);
}

std::string entry_of(const Position& position, bool was_idle = false) {
  return entry_of(key_of(Part::position, was_idle ? 1 : 0),
                  int32(position.major) + int32(position.timeline) + int64(position.lsn));
}

std::string parse_message(std::string_view name, const std::string& text) {
  return message('P', zero_ended(name) + zero_ended(text) + int16(0));
}

std::string message_with(const std::string& entries) {
  return parse_message("", "--spilo restore 1 " + hex(entries));
}

// A newer module can know further reasons.
Reason reason_with(std::string_view label) {
  const auto* found = std::ranges::find(reason_texts, label, &ReasonText::label);
  return found == reason_texts.end() ? Reason::extension_state
                                     : static_cast<Reason>(found - reason_texts.begin());
}

}  // namespace

// A newer module can know further words, which must clear no request.
LastWord last_word_in(std::string_view body) {
  if (body.starts_with("cp")) return LastWord::end_of_postmaster;
  if (body.starts_with('c')) return LastWord::crash_of_another;
  if (body.starts_with("sr")) return LastWord::shutdown;
  return body.starts_with('s') ? LastWord::termination : LastWord::crash_of_worker;
}

std::string ask_for_reports(std::string_view startup, bool for_reads) {
  return packet(std::string(startup.substr(4, startup.size() - 5)) + zero_ended("spilo.reports") +
                zero_ended(for_reads ? "2" : "1") + '\0');
}

bool SessionState::take(const Piece& piece, std::optional<std::string_view> parsed) {
  if (piece.first && report_is_whole_) catch_up(parsed);
  if (piece.type == report_message) {
    reserve_for(piece, report_, largest_report);
    report_ += piece.body;
    report_is_whole_ = piece.last;
    if (report_.size() > largest_report) violation("the server's report is too large");
    return true;
  }

  if (piece.type == 'Z') {
    ++request_;
    answers_ = 0;
    committing_.clear();
    is_in_transaction_ = piece.body != "I";
    if (!is_in_transaction_) {
      dropped_.clear();
      last_older_statement_ = last_statement_;
    }
  } else if (piece.first && !is_among(piece.type, "NSAE")) {
    answers_ += piece.messages;
  }
  return false;
}

void SessionState::catch_up(std::optional<std::string_view> parsed) {
  if (!std::exchange(report_is_whole_, false)) return;
  Reader fields(report_);
  if (fields.int32() != reports_++) violation("a report of the server is missing");
  while (!fields.rest().empty()) {
    const std::string key(fields.bytes(entry_key_size));
    apply(key, fields.value().value_or(""), parsed);
  }
  report_.clear();
  trim(report_);
}

void SessionState::commit() {
  risks_ &= ~static_cast<int>(Risk::acted_outside);
  if (!committing_.empty()) parts_[key_of(Part::settings)] = std::exchange(committing_, {});
}

// The module does not see the name in a Parse, and reports that statement before its ParseComplete.
void SessionState::apply(const std::string& key,
                         std::string_view value,
                         std::optional<std::string_view> name) {
  const auto part = static_cast<Part>(key.front());
  const bool is_unnamed = part == Part::parsed && name == "";
  Reader fields(value);
  last_statement_ = std::max(last_statement_, number_in(key));

  if (part == Part::position) {
    position_ = {fields.int32(), fields.int32(), fields.int64()};
  } else if (part == Part::server) {
    server_start_ = hex(fields.bytes(8));
    server_run_ = server_start_ + hex(fields.bytes(8));
    token_ = fields.rest();
  } else if (part == Part::risks) {
    // An older module sends fewer bytes.
    const auto next = [&] {
      return fields.rest().empty() ? 0 : static_cast<unsigned char>(fields.bytes(1).front());
    };
    risks_ = next();
    modes_ = next();
    replay_facts_ = next();
  } else if (part == Part::committing) {
    committing_ = value;
  } else if (part == Part::verdict) {
    verdict_ = value;
  } else if (part == Part::restored) {
    restore_ = value == "d" ? Restore::done : Restore::behind;
  } else if (part == Part::obstacle) {
    obstacle_ = value.empty() ? std::nullopt : std::optional(reason_with(fields.text()));
    detail_ = value.empty() ? "" : fields.text();
  } else if (value.empty()) {
    drop(key);
  } else if (value.size() == 1 && (part == Part::parsed || part == Part::prepared)) {
    // Most clients never use their unnamed statement again. Such a use fails after a move.
    if (!is_unnamed) oversized_.insert(key);
  } else if (part == Part::parsed && (!name || name->size() > longest_statement_name)) {
    lost_name_ = true;
  } else if (part == Part::parsed) {
    (parts_[key] = zero_ended(*name)).append(value);
  } else {
    parts_[key] = value;
  }
}

void SessionState::drop(const std::string& key) {
  oversized_.erase(key);
  auto part = parts_.extract(key);
  if (const auto number = number_in(key); number != 0 && number <= last_older_statement_)
    dropped_.insert(std::move(part));
}

SessionState SessionState::before_transaction() const {
  auto before = *this;
  std::erase_if(before.parts_,
                [&](const auto& part) { return number_in(part.first) > last_older_statement_; });
  before.parts_.merge(before.dropped_);
  return before;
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

std::string SessionState::restore_request(std::optional<Position> needed, bool was_idle) const {
  return restore_with(needed ? entry_of(*needed, was_idle) : "");
}

std::string SessionState::replay_request(std::optional<Position> needed,
                                         std::uint32_t batches,
                                         std::uint32_t executes) const {
  return before_transaction().restore_with(
      (needed ? entry_of(*needed, true) : "") +
      entry_of(key_of(Part::replay), int32(batches) + int32(executes)));
}

std::string SessionState::restore_with(std::string entries) const {
  for (const auto& [key, value] : parts_) entries += entry_of(key, value);
  auto request = message_with(entries);
  if (!text_of_statement("")) request += message('C', 'S' + zero_ended(""));
  return request + message('S');
}

std::string SessionState::verdict_request(const Position& needed, std::uint64_t since) const {
  const auto question = int32(needed.major) + int64(since) + int64(request_) + token_;
  return message_with(entry_of(needed) + entry_of(key_of(Part::verdict), question)) + message('S');
}

// A Query would drop the unnamed statement. The module reads the modes from the name of the portal.
std::string request_after_loss(const std::string& statements, char status, int modes) {
  if (status == 'I') return statements.empty() ? "" : statements + message('S');
  const auto name = zero_ended("spilo.lost");
  const auto portal = zero_ended("spilo.lost." + std::to_string(modes));
  return statements + parse_message("spilo.lost", "BEGIN /* spilo: lost */") +
         message('B', portal + name + int16(0) + int16(0) + int16(0)) +
         message('E', portal + int32(0)) + message('C', 'P' + portal) + message('C', 'S' + name) +
         (status == 'E' ? message('D', 'P' + portal) : "") + message('S');
}

}  // namespace router::proxy
