#include "proxy/transcript.hpp"

namespace router::proxy {
namespace {

constexpr std::size_t usual_size = 512;

void release(std::string& buffer) {
  buffer.clear();
  trim(buffer);
}

}  // namespace

void Transcript::from_client(const Piece& piece) {
  append(requests_, piece.raw);
}

void Transcript::from_server(const Piece& piece, const Conversation& conversation) {
  if (piece.type == 'Z' ? conversation.status() == 'I' : conversation.at_safe_point())
    return restart(conversation);
  // A long result outside a transaction is never replayed, so a copy would only cost time.
  if (!conversation.in_transaction() && answers_.size() + piece.raw.size() > buffer_size)
    return drop(Replayed::too_large);
  append(answers_, piece.raw);
}

void Transcript::restart(const Conversation& conversation) {
  const auto open = conversation.journal();
  if (conversation.status() != 'I') return drop(Replayed::forbidden);
  // After a gap the open requests are copied, which must not cost more than a pipeline's answers.
  if (!open || (gap_ && open->size() > buffer_size)) return drop(Replayed::too_large);

  release(answers_);
  if (gap_ || open->empty() || open->size() > requests().size()) {
    start_ = 0;
    requests_ = *open;
    trim(requests_);
  } else {
    start_ = requests_.size() - open->size();
    if (start_ > requests_.size() / 2) requests_.erase(0, std::exchange(start_, 0));
  }
  gap_.reset();
  count_memory();
}

void Transcript::drop(Replayed why) {
  if (gap_) return;
  gap_ = why;
  start_ = 0;
  release(requests_);
  release(answers_);
  count_memory();
}

void Transcript::append(std::string& buffer, std::string_view bytes) {
  if (gap_) return;
  if (requests().size() + answers_.size() + bytes.size() > longest_transcript)
    return drop(Replayed::too_large);
  if (buffer.size() + bytes.size() > buffer.capacity()) {
    buffer.reserve(std::max(buffer.size() + bytes.size(), usual_size));
    count_memory();
    if (memory_ > most_transcript_memory) return drop(Replayed::too_large);
  }
  buffer += bytes;
}

void Transcript::count_memory() {
  const auto bytes = requests_.capacity() + answers_.capacity();
  memory_ += bytes - std::exchange(counted_, bytes);
}

}  // namespace router::proxy
