#include "wal_padding.hpp"

#include <algorithm>

#include "codec_fields.hpp"

namespace spilo {

std::uint64_t wal_between(Lsn from, Lsn to, const WalPadding& padding) noexcept {
  if (from >= to) return 0;

  auto bytes = to_int(to) - to_int(from);
  for (const auto& [begin, end] : padding)
    bytes -= to_int(std::clamp(end, from, to)) - to_int(std::clamp(begin, from, to));
  return bytes;
}

Lsn wal_before(Lsn end, std::uint64_t bytes, const WalPadding& padding) noexcept {
  for (auto range = padding.rbegin(); range != padding.rend(); ++range) {
    const auto after = to_int(end) - to_int(std::min(range->second, end));
    if (after > bytes) break;
    bytes -= after;
    end = std::min(range->first, end);
  }
  return Lsn{to_int(end) - std::min(to_int(end), bytes)};
}

WalPadding padding_in(const json::Value& object) {
  WalPadding out;
  Lsn last{};
  for (const auto& range : json::items_of(object.find("padding"))) {
    const auto* ends = range.as_array();
    if (ends == nullptr || ends->size() != 2) continue;
    const auto begin = codec::lsn_of(&ends->front());
    const auto end = codec::lsn_of(&ends->back());
    if (last < begin && begin < end) last = out[begin] = end;
  }
  return out;
}

void add_padding(json::Value& object, const WalPadding& padding) {
  if (padding.empty()) return;

  auto ranges = json::Value::array();
  for (const auto& [begin, end] : padding)
    ranges.push(json::Array{codec::number(begin), codec::number(end)});
  object.set("padding", std::move(ranges));
}

}  // namespace spilo
