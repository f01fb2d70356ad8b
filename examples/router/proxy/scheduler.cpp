#include "proxy/scheduler.hpp"

#include <utility>

namespace router::proxy {
namespace {

constexpr int most_restores = 8;

}  // namespace

Scheduler::Place::Place(Scheduler& scheduler, Relay& relay)
    : scheduler_(scheduler),
      relay_(&relay),
      entry_(scheduler.restless_.insert(scheduler.restless_.end(), &relay)) {}

Scheduler::Place::~Place() {
  (rests() ? scheduler_.resting_ : scheduler_.restless_).erase(entry_);
  leave_server();
  leave_queue();
  scheduler_.senders_.erase(relay_);
}

void Scheduler::Place::rest(const Bed& bed) {
  if (rests()) return;
  scheduler_.resting_.splice(scheduler_.resting_.end(), scheduler_.restless_, entry_);
  rest_.emplace(scheduler_.beds_[bed].take());
}

void Scheduler::Place::stir() {
  if (!rests()) return;
  scheduler_.restless_.splice(scheduler_.restless_.end(), scheduler_.resting_, entry_);
  rest_.reset();
}

void Scheduler::Place::note_answer() {
  auto& awake = scheduler_.awake_;
  if (awake_)
    awake.splice(awake.end(), awake, *awake_);
  else
    awake_ = awake.insert(awake.end(), relay_);
}

void Scheduler::Place::leave_server() {
  if (awake_) scheduler_.awake_.erase(*awake_);
  awake_.reset();
}

void Scheduler::Place::set_sender(bool has_sent) {
  if (std::exchange(is_sender_, has_sent) == has_sent) return;
  if (has_sent)
    scheduler_.senders_.insert(relay_);
  else
    scheduler_.senders_.erase(relay_);
}

void Scheduler::Place::queue(Need need) {
  if (ticket_ && ticket_->first == need) return;
  leave_queue();
  ticket_ = {need, ++scheduler_.tickets_};
  scheduler_.queue_[*ticket_] = relay_;
}

void Scheduler::Place::leave_queue() {
  if (ticket_) scheduler_.queue_.erase(*ticket_);
  ticket_.reset();
}

void Scheduler::drop_empty_beds() {
  std::erase_if(beds_, [](const auto& entry) { return entry.second.taken() == 0; });
}

Relay* Scheduler::next_to_restore() const {
  return restores_.taken() < most_restores && !queue_.empty() ? queue_.begin()->second : nullptr;
}

}  // namespace router::proxy
