// Reads the parts of a JSON document that may be missing, or have another type than expected.
#pragma once

#include <string_view>
#include <utility>

#include "spilo/core/json.hpp"

namespace spilo::json {

// Invalid text becomes null, so all fields that are read from it count as missing.
inline Value parse_or_null(std::string_view text) {
  auto parsed = parse(text);
  return parsed ? std::move(*parsed) : Value();
}

// Empty unless `list` points to an array.
inline const Array& items_of(const Value* list) noexcept {
  static const Array none;
  return list != nullptr && list->is_array() ? *list->as_array() : none;
}

// Empty unless `object` points to an object.
inline const Object& members_of(const Value* object) noexcept {
  static const Object none;
  return object != nullptr && object->is_object() ? *object->as_object() : none;
}

}  // namespace spilo::json
