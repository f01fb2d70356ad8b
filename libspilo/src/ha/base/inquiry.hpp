// How an owner answers a rule. An owner never acts: it returns a Finding, and the rule that heeds
// this finding sends its questions. So the questions of a rule that is not reached are never sent.
#pragma once

#include <fmt/format.h>

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/situation.hpp"

namespace spilo::ha {

struct Finding {
  bool blocks = false;          // this node must wait, and `summary` tells why
  std::vector<Effect> effects;  // only questions; a finding that does not block can have them, too
  TimePoint wake = TimePoint::max();  // when to decide again
  Outcome outcome = Outcome::routine;
  std::string summary;
  std::string_view conclusion;  // Decision::conclusion
  bool interim = false;         // Decision::interim
};

// A finding that has a proof unless it blocks. Only the owner of the question can make the proof.
template <class Proof>
struct Verdict : Finding {
  std::optional<Proof> proof;
};

// A finding while it is being made. A function that takes an Inquiry& and gives it a summary
// returns true: this node waits.
class Inquiry : public Situation, public Finding {
 public:
  explicit Inquiry(const Situation& situation) : Situation(situation) {}

  // Like busy(), but an effect of this decision counts, too.
  bool expects(InFlight kind) const { return busy(kind) || sent_.contains(kind); }
  // Whether an effect of this kind can begin now: no other one is on its way, and the store has not
  // just failed one.
  bool may_send(InFlight kind) const {
    const auto failed = f.failed_writes.find(kind);
    return !expects(kind) && (failed == f.failed_writes.end() || now >= failed->second.not_before);
  }

  void wake_at(TimePoint at) {
    if (at > now) wake = std::min(wake, at);
  }
  // Whether `end` is still to come. If so, the next decision is made then at the latest.
  bool waits_until(TimePoint end) {
    wake_at(end);
    return now < end;
  }

  // Each of these questions is sent only if the same one is not on its way.
  void observe() { emit_once(InFlight::observe, ObservePostgres{}); }
  void read_store() { emit_once(InFlight::read_cluster, ReadCluster{}); }
  void ask_agent(ProbePeer question);
  void ask_server(AskLastPrimary question);

  // Sets the summary, and what it means.
  template <class... Args>
  bool say_as(Outcome meaning, fmt::format_string<Args...> text, Args&&... args) {
    outcome = meaning;
    const fmt::string_view pattern = text;
    conclusion = {pattern.data(), pattern.size()};
    summary = fmt::format(text, std::forward<Args>(args)...);
    return true;
  }
  template <class... Args>
  bool say(fmt::format_string<Args...> text, Args&&... args) {
    return say_as(Outcome::routine, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  bool mention(fmt::format_string<Args...> text, Args&&... args) {
    return say_as(Outcome::step, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  bool decline(fmt::format_string<Args...> text, Args&&... args) {
    return say_as(Outcome::declines_lock, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  bool advise(fmt::format_string<Args...> text, Args&&... args) {
    return say_as(Outcome::needs_leader, text, std::forward<Args>(args)...);
  }
  template <class... Args>
  bool alert(fmt::format_string<Args...> text, Args&&... args) {
    return say_as(Outcome::needs_operator, text, std::forward<Args>(args)...);
  }
  // Like mention(), for a question that a rule repeats in each round of an election.
  template <class... Args>
  bool ask(fmt::format_string<Args...> text, Args&&... args) {
    mention(text, std::forward<Args>(args)...);
    conclusion = {};
    return true;
  }

  // Takes over the questions and the wake time of `finding`. If it blocks, also takes over its
  // text, and returns true.
  bool heeds(const Finding& finding);
  // Ends this inquiry.
  Finding conclude(bool waits) {
    blocks = waits;
    return std::move(static_cast<Finding&>(*this));
  }

 protected:
  // Emits the effect if may_send() permits this.
  void emit_once(InFlight kind, Effect effect);

 private:
  std::set<InFlight> sent_;
};

}  // namespace spilo::ha
