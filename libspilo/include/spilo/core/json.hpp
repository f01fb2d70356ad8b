// A JSON value that keeps the order of its keys. This type is also used for YAML documents
// (config/yaml.hpp), the cluster's configuration and the bodies of REST requests. Boost.JSON parses
// the text, but no public header includes it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "spilo/core/error.hpp"

namespace spilo::json {

class Value;
using Array = std::vector<Value>;
using Member = std::pair<std::string, Value>;
using Object = std::vector<Member>;  // in the order of the document; keys are unique

class Value {
 public:
  Value() = default;  // null
  Value(std::nullptr_t) {}
  Value(bool value) : data_(value) {}
  Value(int value) : data_(std::int64_t{value}) {}
  Value(std::int64_t value) : data_(value) {}
  Value(std::uint64_t value) : data_(static_cast<std::int64_t>(value)) {}
  Value(double value) : data_(value) {}
  Value(const char* value) : data_(std::string(value)) {}
  Value(std::string_view value) : data_(std::string(value)) {}
  Value(std::string value) : data_(std::move(value)) {}
  Value(Array value) : data_(std::move(value)) {}
  Value(Object value) : data_(std::move(value)) {}
  // These are defined in json.cpp. Otherwise each file that uses a Value would compile them again.
  Value(const Value&);
  Value(Value&&) noexcept;
  Value& operator=(const Value&);
  Value& operator=(Value&&) noexcept;
  ~Value();

  static Value object() { return Value(Object{}); }
  static Value array() { return Value(Array{}); }

  bool is_null() const noexcept { return std::holds_alternative<std::monostate>(data_); }
  bool is_bool() const noexcept { return std::holds_alternative<bool>(data_); }
  bool is_int() const noexcept { return std::holds_alternative<std::int64_t>(data_); }
  bool is_double() const noexcept { return std::holds_alternative<double>(data_); }
  bool is_string() const noexcept { return std::holds_alternative<std::string>(data_); }
  bool is_array() const noexcept { return std::holds_alternative<Array>(data_); }
  bool is_object() const noexcept { return std::holds_alternative<Object>(data_); }
  std::string_view type_name() const noexcept;  // "null", "boolean", "integer", …

  // A store can contain any JSON. So if the value has another type, these functions return nothing
  // instead of an error.
  std::optional<bool> as_bool() const noexcept;
  std::optional<std::int64_t> as_int() const noexcept;  // integers only
  std::optional<double> as_double() const noexcept;     // integers too
  const std::string* as_string() const noexcept { return std::get_if<std::string>(&data_); }
  const Array* as_array() const noexcept { return std::get_if<Array>(&data_); }
  Array* as_array() noexcept { return std::get_if<Array>(&data_); }
  const Object* as_object() const noexcept { return std::get_if<Object>(&data_); }
  Object* as_object() noexcept { return std::get_if<Object>(&data_); }

  // Returns the member with that name, or null if there is none or if this value is no object.
  // find_path() takes a path such as "a.b.c".
  const Value* find(std::string_view key) const noexcept;
  Value* find(std::string_view key) noexcept;
  const Value* find_path(std::string_view dotted) const noexcept;
  // Return the value of a member. If the member is absent or has another type, they return
  // `otherwise` or nothing.
  std::string get_string(std::string_view key, std::string_view otherwise = {}) const;
  std::optional<std::int64_t> get_int(std::string_view key) const noexcept;
  bool get_bool(std::string_view key, bool otherwise = false) const noexcept;

  // Replaces the member, or appends it if there is none. If this value is no object, it first
  // becomes an empty object. Returns *this, so that an object can be built in one expression.
  Value& set(std::string key, Value value);
  bool erase(std::string_view key);
  Value& push(Value value);  // a value that is no array becomes an empty array first

  // Returns the text that Python's str() gives for a scalar, such as "True", "None" or "1.5".
  // Patroni uses this text to compare settings.
  std::string scalar_text() const;

  bool operator==(const Value&) const;

 private:
  std::variant<std::monostate, bool, std::int64_t, double, std::string, Array, Object> data_;
};

// Reads one JSON document, which can be nested up to 32 levels deep. Any other text fails with
// errc::protocol, and the error names the position.
//
// If a key occurs twice, the last value is used. Integers that do not fit into std::int64_t become
// doubles. Doubles with up to 15 digits are exact. With 16 or 17 digits the result can be a
// neighbouring value, because Boost.JSON 1.81 does not round correctly.
Result<Value> parse(std::string_view text);

enum class Style {
  compact,  // {"a":1,"b":2}: what Patroni writes into the store
  spaced,   // {"a": 1, "b": 2}: what Patroni's REST API answers
  pretty,   // indented by two spaces, for people
};
// Writes JSON that contains only ASCII: all other characters are written as \uXXXX, and bytes that
// are not UTF-8 as U+FFFD.
std::string dump(const Value& value, Style style = Style::compact);

// Merges a patch as in RFC 7396: nested objects are merged, null removes a key, and every other
// value replaces the old one. Returns true if something changed. There are two exceptions to the
// RFC:
//   A new object is added with its nulls, because they can have a meaning: {"slots": {"a": null}}
//   requests a slot.
//   As in Patroni, a scalar is not replaced by one with the same text, such as 1 by "1".
bool merge_patch(Value& target, const Value& patch);

// Returns the position of the first byte that is not UTF-8, or npos if there is none.
std::size_t first_bad_utf8(std::string_view text);

}  // namespace spilo::json
