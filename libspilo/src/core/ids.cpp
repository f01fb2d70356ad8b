#include "spilo/core/ids.hpp"

#include <fmt/core.h>

#include <algorithm>

#include "core/numbers.hpp"

namespace spilo {

std::string to_text(Lsn lsn) {
  return fmt::format("{:X}/{:X}", to_int(lsn) >> 32, to_int(lsn) & 0xffffffffu);
}

std::optional<Lsn> parse_lsn(std::string_view text) noexcept {
  const auto slash = text.find('/');
  if (slash == std::string_view::npos) return {};
  const auto high = exact_number<std::uint32_t>(text.substr(0, slash), 16);
  const auto low = exact_number<std::uint32_t>(text.substr(slash + 1), 16);
  if (!high || !low) return {};
  return Lsn{(std::uint64_t{*high} << 32) | *low};
}

bool is_valid(const SystemId& id) noexcept {
  const auto& text = id.str();
  return text.size() >= 10 &&
         std::ranges::all_of(text, [](char c) { return c >= '0' && c <= '9'; });
}

}  // namespace spilo
