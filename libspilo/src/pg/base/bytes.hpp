// Reads fields of PostgreSQL's binary files.
#pragma once

#include <cstddef>
#include <cstring>
#include <string_view>

namespace spilo::pg {

template <class T>
T at(std::string_view bytes, std::size_t offset) noexcept {
  T value{};
  std::memcpy(&value, bytes.data() + offset, sizeof value);
  return value;
}

}  // namespace spilo::pg
