// Keeps the requests of a session's open transaction, and the answers that its client has got.
#pragma once

#include "proxy/conversation.hpp"
#include "proxy/reason.hpp"

namespace router::proxy {

// In bytes: of one session, and of all sessions together.
inline constexpr std::size_t longest_transcript = 1 << 20;
inline constexpr std::size_t most_transcript_memory = 64 << 20;

class Transcript {
 public:
  // `memory` counts the bytes of all transcripts.
  explicit Transcript(std::size_t& memory) : memory_(memory) {}
  Transcript(const Transcript&) = delete;
  Transcript& operator=(const Transcript&) = delete;
  ~Transcript() { memory_ -= counted_; }

  // Call these after the conversation has taken the piece.
  void from_client(const Piece& piece);
  void from_server(const Piece& piece, const Conversation& conversation);
  // Keeps only the requests that are still open. Inside a transaction, that leaves a gap.
  void restart(const Conversation& conversation);
  // Forgets the present transaction.
  void drop(Replayed why);

  // Set if the transcript lacks a part of the present transaction.
  std::optional<Replayed> gap() const { return gap_; }
  std::string_view requests() const { return std::string_view(requests_).substr(start_); }
  std::string_view answers() const { return answers_; }

 private:
  void append(std::string& buffer, std::string_view bytes);
  void count_memory();

  std::size_t& memory_;
  std::size_t counted_ = 0;
  std::string requests_, answers_;
  std::size_t start_ = 0;  // of the present transaction in requests_
  std::optional<Replayed> gap_;
};

}  // namespace router::proxy
