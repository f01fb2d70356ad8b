#include "runtime/status_board.hpp"

#include <utility>

#include "core/assert.hpp"

namespace spilo {

void StatusBoard::publish(std::shared_ptr<const PublicStatus> status) {
  SPILO_ASSERT(status != nullptr, "a status to publish");
  status_ = std::move(status);
  // A listener can subscribe or unsubscribe listeners while it runs. So iterate over a copy.
  const auto listeners = listeners_;
  for (const auto& [id, changed] : listeners)
    if (listeners_.contains(id)) changed();
}

void StatusBoard::record(DecisionRecord record) {
  // Readers ask for all records after a certain sequence number. So each record needs a higher
  // number than the one before, even if the caller has not set it.
  const std::uint64_t last = records_.empty() ? 0 : records_.back().sequence;
  if (record.sequence <= last) record.sequence = last + 1;
  records_.push_back(std::move(record));
  while (records_.size() > ring_) records_.pop_front();
}

void StatusBoard::restate(const std::string& sentence) {
  if (!records_.empty()) records_.back().last_sentence = sentence;
}

int StatusBoard::subscribe(std::function<void()> changed) {
  const int id = next_id_++;
  listeners_.emplace(id, std::move(changed));
  return id;
}

void StatusBoard::unsubscribe(int id) {
  listeners_.erase(id);
}

}  // namespace spilo
