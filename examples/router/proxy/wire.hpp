// The messages of PostgreSQL's protocol 3, as bytes.
#pragma once

#include <netinet/in.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>

namespace router::proxy {

// A longer message is relayed in pieces, of which the first has at least this size.
inline constexpr std::size_t buffer_size = 16 << 10;
// The same for an answer. Inside a message, the client can get no error about a lost server.
inline constexpr std::size_t whole_answer = 2 << 20;
// While all sessions together buffer this many units, an answer passes in pieces like a request.
inline constexpr std::size_t wide_unit = 128 << 10;
inline constexpr int most_wide_units = 1024;
inline constexpr std::size_t longest_message = 1 << 30;  // as in PostgreSQL
inline constexpr std::size_t longest_startup = 10'000;   // as in PostgreSQL
inline constexpr std::size_t longest_name = 63;          // PostgreSQL cuts a longer one

inline constexpr std::uint32_t protocol_3_0 = 3 << 16;
inline constexpr std::uint32_t cancel_request = 80877102;
inline constexpr std::uint32_t tls_request = 80877103;
inline constexpr std::uint32_t gss_request = 80877104;

// Ends a connection. The client gets the text with the SQLSTATE.
struct Refusal : std::runtime_error {
  Refusal(std::string_view sqlstate, const std::string& sentence)
      : std::runtime_error(sentence), code(sqlstate) {}
  std::string code;
  std::string original;  // the server's whole message, with DETAIL and HINT; can be empty
};
[[noreturn]] void violation(std::string_view sentence);

// Takes the fields of a message in order. Throws a Refusal at a field that the message lacks.
class Reader {
 public:
  explicit Reader(std::string_view body) : rest_(body) {}
  std::string_view bytes(std::size_t count);
  std::uint32_t int16() { return number(2); }
  std::uint32_t int32() { return number(4); }
  std::uint64_t int64() {
    const std::uint64_t high = int32();
    return high << 32 | int32();
  }
  std::string_view text();                  // up to a zero byte
  std::optional<std::string_view> value();  // after its length; none for NULL
  std::string_view rest() const { return rest_; }

 private:
  std::uint32_t number(std::size_t size);
  std::string_view rest_;
};

std::string int16(std::size_t number);
std::string int32(std::size_t number);
std::string int64(std::uint64_t number);
std::string zero_ended(std::string_view text);
std::string message(char type, std::string_view body = {});
// The first packets of a connection have no type.
std::string packet(std::string_view body);
std::string error_message(std::string_view severity, std::string_view code, std::string_view text);

struct ServerError {
  explicit ServerError(std::string_view body);  // tolerates a cut message
  bool fatal = false, panic = false;
  std::string code, text, routine, constraint;
};

// Unlike contains(), this needs no call. A pipeline has hundreds of messages for each system call.
constexpr bool is_among(char type, std::string_view types) {
  for (const char one : types)
    if (one == type) return true;
  return false;
}

// Query, FunctionCall and Sync.
inline bool gets_ready_for_query(char request) {
  return request == 'Q' || request == 'F' || request == 'S';
}

// Frees the memory of an empty buffer that has grown.
inline void trim(std::string& buffer) {
  constexpr std::size_t idle_capacity = 128;
  if (buffer.empty() && buffer.capacity() > idle_capacity) buffer.shrink_to_fit();
}

inline constexpr std::size_t header_size = 5;

inline std::size_t length_in(const char* header) {
  std::uint32_t length = 0;
  std::memcpy(&length, header + 1, sizeof length);
  return ntohl(length);
}

// `input` has at least the header.
inline std::size_t size_of_message(std::string_view input) {
  const auto length = length_in(&input.front());
  if (length < 4 || length > longest_message) violation("invalid message length");
  return length + 1;
}

// A message, or a part of a long one.
struct Piece {
  char type = 0;
  std::string_view raw;   // as it was received
  std::string_view body;  // without the header
  bool first = true, last = true;
  std::size_t messages = 1;  // more in a run of rows, of which `body` is the first
};

// Makes room for the whole message of this piece at once, up to `limit`, and for short ones after it.
inline void reserve_for(const Piece& piece, std::string& buffer, std::size_t limit) {
  if (piece.first && !piece.last)
    buffer.reserve(buffer.size() + std::min(size_of_message(piece.raw), limit) + buffer_size);
}

// The types of which a run of whole messages may pass as one piece.
inline constexpr std::string_view rows_of_server = "Dd", rows_of_client = "d";
// `input` begins with the piece.
void extend_run(Piece& piece, std::string_view input);

// Cuts one direction of a connection into pieces. It keeps no bytes.
class Framer {
 public:
  // The piece at the start of `input`. A message of up to `whole` bytes is one piece.
  std::optional<Piece> peek(std::string_view input, std::size_t whole = buffer_size) const;
  void take(const Piece& piece);
  bool between_messages() const { return missing_ == 0; }
  // The bytes of all pieces that were taken.
  std::uint64_t offset() const { return offset_; }

 private:
  char type_ = 0;
  std::size_t missing_ = 0;
  std::uint64_t offset_ = 0;
};

// The piece is made in place: a copy just after its fields were written stalls the CPU.
[[gnu::always_inline]] inline std::optional<Piece> Framer::peek(std::string_view input,
                                                                std::size_t whole) const {
  if (missing_ > 0) {
    if (input.empty()) return std::nullopt;
    const auto part = input.substr(0, missing_);
    return std::optional<Piece>(std::in_place, type_, part, part, false, part.size() == missing_);
  }

  if (input.size() < header_size) return std::nullopt;
  const auto size = size_of_message(input);
  if (input.size() < std::min(size, whole)) return std::nullopt;
  const auto part = input.substr(0, size);
  return std::optional<Piece>(
      std::in_place, input.front(), part, part.substr(header_size), true, part.size() == size);
}

inline void Framer::take(const Piece& piece) {
  type_ = piece.type;
  offset_ += piece.raw.size();
  if (piece.last)
    missing_ = 0;
  else
    missing_ = (piece.first ? size_of_message(piece.raw) : missing_) - piece.raw.size();
}

// Calls `use` for each piece of `input`, and removes the piece, until `use` returns false.
template <class Use>
void consume(
    Framer& framer, std::string& input, std::size_t whole, Use use, std::string_view rows = {}) {
  struct Eraser {
    std::string& from;
    std::size_t count = 0;
    ~Eraser() { from.erase(0, count); }
  } used{input};
  while (auto piece = framer.peek(std::string_view(input).substr(used.count), whole)) {
    if (is_among(piece->type, rows)) extend_run(*piece, std::string_view(input).substr(used.count));
    if (!use(*piece)) return;
    framer.take(*piece);
    used.count += piece->raw.size();
  }
}

}  // namespace router::proxy
