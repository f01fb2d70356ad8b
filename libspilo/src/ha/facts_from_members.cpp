// Events that tell about the agents of other members.
#include <algorithm>
#include <utility>

#include "add_event.hpp"

namespace spilo::ha {

void AddEvent::operator()(FailsafeHeard& event) {
  m_.unrecorded.add(event.question.unrecorded);
  const auto note_position = [&] {
    // A leader whose server hangs knows only the position of its last checkpoint.
    m_.optime_heard = std::max(m_.optime_heard, event.question.optime);
    m_.optime_heard_in = event.question.term;
  };
  if (event.expired) {
    // The position of an earlier grant can be from another history.
    if (f_.cluster && f_.cluster->term.number == event.question.term &&
        f_.cluster->term.holder == event.question.leader)
      note_position();
    return;
  }
  // A leader that can't reach the store asks the other members for promises. Its question contains
  // the present positions of its log and its slots, which are newer than those in the store. Its key
  // may have expired by now.
  if (f_.cluster) {
    auto& cluster = *f_.cluster;
    const auto& last = last_leader(cluster, m_);
    if (event.question.leader == (cluster.leader ? cluster.leader->holder : last)) {
      for (const auto& [name, at] : event.question.slots) cluster.status.slots[name] = at;
      note_position();
    }
    // A replica that streams needs no other address, and a new `connect_address` can be wrong.
    const bool streams = f_.node && f_.node->streaming;
    if (!streams && event.question.leader == cluster.term.holder &&
        event.question.term >= cluster.term.number) {
      m_.address_heard = event.question.conn_url;
      m_.address_heard_in = cluster.term.version;
    }
  }
  f_.failsafe_questions.push_back(std::move(event.question));
}

void AddEvent::operator()(FailsafeAnswered& event) {
  // The leader needs the member's position for the slots of cascading members. While the store does
  // not answer, only this answer contains the position.
  const auto member = f_.known_members.find(event.answer.node);
  if (member != f_.known_members.end())
    member->second.xlog_location = std::max(member->second.xlog_location, event.answer.lsn);
  auto& last = f_.failsafe_answers[event.answer.node];
  event.answer.asked_at = event.asked_at;
  if (event.asked_at >= last.asked_at) last = std::move(event.answer);
}

void AddEvent::operator()(PeerAnswered& event) {
  m_.unrecorded.add(event.status.unrecorded);
  if (event.status.promised) m_.promise_reported_at = f_.now;
  f_.asked.erase(event.status.node);
  f_.peers[event.status.node] = std::move(event.status);
}

}  // namespace spilo::ha
