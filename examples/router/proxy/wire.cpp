#include "proxy/wire.hpp"

#include <algorithm>

namespace router::proxy {

void violation(std::string_view sentence) {
  throw Refusal("08P01", std::string(sentence));
}

std::string_view Reader::bytes(std::size_t count) {
  if (count > rest_.size()) violation("invalid message format");
  const auto taken = rest_.substr(0, count);
  rest_.remove_prefix(count);
  return taken;
}

std::uint32_t Reader::number(std::size_t size) {
  std::uint32_t sum = 0;
  for (const char byte : bytes(size)) sum = sum << 8 | static_cast<unsigned char>(byte);
  return sum;
}

std::string_view Reader::text() {
  const auto taken = bytes(rest_.find('\0'));
  bytes(1);
  return taken;
}

std::optional<std::string_view> Reader::value() {
  const auto size = int32();
  if (size == UINT32_MAX) return std::nullopt;
  return bytes(size);
}

std::string int16(std::size_t number) {
  return {static_cast<char>(number >> 8), static_cast<char>(number)};
}

std::string int32(std::size_t number) {
  return int16(number >> 16) + int16(number);
}

std::string int64(std::uint64_t number) {
  return int32(number >> 32) + int32(number);
}

std::string zero_ended(std::string_view text) {
  return std::string(text) + '\0';
}

std::string packet(std::string_view body) {
  return int32(body.size() + 4).append(body);
}

std::string message(char type, std::string_view body) {
  return type + packet(body);
}

std::string error_message(std::string_view severity, std::string_view code, std::string_view text) {
  return message('E',
                 'S' + zero_ended(severity) + 'V' + zero_ended(severity) + 'C' + zero_ended(code) +
                     'M' + zero_ended(text) + '\0');
}

ServerError::ServerError(std::string_view body) {
  while (!body.empty() && body.front() != '\0') {
    const auto field = body.substr(0, body.find('\0'));
    const auto content = field.substr(1);
    if (field.front() == 'V') fatal = content == "FATAL" || content == "PANIC";
    if (field.front() == 'V') panic = content == "PANIC";
    if (field.front() == 'R') routine = content;
    if (field.front() == 'n') constraint = content;
    if (field.front() == 'C') code = content;
    if (field.front() == 'M') text = content;
    body.remove_prefix(std::min(field.size() + 1, body.size()));
  }
}

void extend_run(Piece& piece, std::string_view input) {
  if (!piece.first || !piece.last) return;
  auto end = piece.raw.size();
  while (input.size() - end >= header_size && input[end] == piece.type) {
    const auto length = length_in(&input[end]);
    if (length < 4 || length >= input.size() - end) break;
    end += length + 1;
    ++piece.messages;
  }
  piece.raw = input.substr(0, end);
}

}  // namespace router::proxy
