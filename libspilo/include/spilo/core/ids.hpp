// Each kind of identifier has its own type: a NodeName cannot be passed where a Scope is expected.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace spilo {

template <class Tag>
class Name {
 public:
  Name() = default;
  explicit Name(std::string text) : text_(std::move(text)) {}
  const std::string& str() const noexcept { return text_; }
  bool empty() const noexcept { return text_.empty(); }
  auto operator<=>(const Name&) const = default;

 private:
  std::string text_;
};

using NodeName = Name<struct NodeTag>;      // a member of a cluster: unique below one scope
using Scope = Name<struct ScopeTag>;        // the name of a cluster
using SystemId = Name<struct SystemTag>;    // PostgreSQL's database system identifier, decimal
using SessionId = Name<struct SessionTag>;  // a session (etcd: lease) of a store

// A position in the write-ahead log, as a byte offset from its start. Zero means "unknown".
enum class Lsn : std::uint64_t {};
// The number of a PostgreSQL timeline. The first timeline is 1, and zero means "unknown".
enum class TimelineId : std::uint32_t {};

constexpr std::uint64_t to_int(Lsn lsn) noexcept {
  return static_cast<std::uint64_t>(lsn);
}
constexpr std::uint32_t to_int(TimelineId timeline) noexcept {
  return static_cast<std::uint32_t>(timeline);
}

// Convert a position to PostgreSQL's text format, such as "16/B374D848", and back. parse_lsn()
// accepts only this format.
std::string to_text(Lsn lsn);
std::optional<Lsn> parse_lsn(std::string_view text) noexcept;

// Returns true if the identifier is a decimal number of at least ten digits, as PostgreSQL prints
// it.
bool is_valid(const SystemId& id) noexcept;

}  // namespace spilo

template <class Tag>
struct std::hash<spilo::Name<Tag>> {
  std::size_t operator()(const spilo::Name<Tag>& name) const noexcept {
    return std::hash<std::string>{}(name.str());
  }
};
