// What the C functions of a client share.
#pragma once

#include <charconv>
#include <deque>
#include <string>
#include <vector>

#include "boundary.hpp"
#include "core/numbers.hpp"
#include "spilo/client.hpp"

struct spilo_client : spilo::Client {};

namespace spilo::c {

// The structs of a list, and the pointers to them.
template <class Row>
class Rows {
 public:
  Rows() = default;
  Rows(const Rows&) = delete;
  Rows& operator=(const Rows&) = delete;

  const Row* add(const Row& row) { return list_.emplace_back(&rows_.emplace_back(row)); }
  const Row* const* data() const noexcept { return list_.data(); }
  std::size_t size() const noexcept { return list_.size(); }

 private:
  std::deque<Row> rows_;  // a deque never moves its elements
  std::vector<const Row*> list_;
};

inline auto phase_callback(spilo_on_phase on_phase, void* context) {
  return [on_phase, context](const HandoverPhase& phase) {
    if (on_phase == nullptr) return;
    on_phase(context,
             phase.member.c_str(),
             phase.name.c_str(),
             phase.sentence.c_str(),
             phase.after.count());
  };
}

inline std::string as_lines(const std::vector<std::string>& sentences) {
  std::string out;
  for (const auto& sentence : sentences) out += sentence + '\n';
  return out;
}

inline int64_t date_in_ms(std::optional<Client::Time> time) {
  return time ? std::chrono::floor<TimeLimit>(time->time_since_epoch()).count() : 0;
}

// Calls `set` with each name and value of a list of options. `set` returns false for an unknown name.
template <class Set>
void read_options(const char* const* options, Set set) {
  for (const auto* pair = options; pair != nullptr && pair[0] != nullptr; pair += 2) {
    const std::string name = pair[0];
    if (pair[1] == nullptr) refuse("the option `" + name + "` has no value");
    if (!set(name, std::string(pair[1])))
      refuse("there is no option `" + name + "`; spilo/spilo.h lists the options");
  }
}

inline bool option_is_on(const std::string& name, const std::string& value) {
  if (value != "0" && value != "1") refuse("`" + name + "` must be 0 or 1");
  return value == "1";
}

inline std::chrono::seconds option_in_seconds(const std::string& name, const std::string& value) {
  const auto seconds = exact_number<unsigned>(value);
  if (!seconds) refuse("`" + name + "` must be a whole number of seconds");
  return std::chrono::seconds(*seconds);
}

// Returns false for the name of another option.
inline bool read_work_option(WorkOptions& work, const std::string& name, const std::string& value) {
  if (name == "no_terminate")
    work.no_terminate = option_is_on(name, value);
  else if (name == "terminate")
    work.terminate = option_is_on(name, value);
  else if (name == "wait")
    work.wait = option_in_seconds(name, value);
  else
    return false;
  return true;
}

// These return false for the name of another option.
inline bool read_option(HandoverOptions& out, const std::string& name, const std::string& value) {
  if (name == "no_terminate")
    out.no_terminate = option_is_on(name, value);
  else if (name == "terminate")
    out.terminate = option_is_on(name, value);
  else if (name == "site")
    out.site = value;
  else
    return false;
  return true;
}

inline bool read_option(RestartOptions& out, const std::string& name, const std::string& value) {
  if (name == "if_pending")
    out.if_pending = option_is_on(name, value);
  else if (name == "if_older_than")
    out.if_older_than = value;
  else if (name == "start_timeout")
    out.start_timeout = option_in_seconds(name, value);
  else
    return read_work_option(out.work, name, value);
  return true;
}

inline bool read_option(RollingRestartOptions& out,
                        const std::string& name,
                        const std::string& value) {
  if (name == "member")
    out.members.push_back(value);
  else if (name == "if_pending")
    out.if_pending = option_is_on(name, value);
  else if (name == "if_older_than")
    out.if_older_than = value;
  else
    return read_work_option(out.work, name, value);
  return true;
}

template <class Options>
Options with_options(Options out, const char* const* options) {
  read_options(options, [&](const std::string& name, const std::string& value) {
    return read_option(out, name, value);
  });
  return out;
}

inline bool accepts_loss(unsigned flags) {
  if ((flags & ~unsigned{SPILO_ACCEPT_LOSS}) != 0)
    refuse("this release knows only the flag SPILO_ACCEPT_LOSS");
  return flags != 0;
}

}  // namespace spilo::c
