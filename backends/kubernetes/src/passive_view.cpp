#include "passive_view.hpp"

#include <fmt/format.h>

#include <functional>

namespace spilo::kubernetes {
namespace {

// The result is above each revision, and fits into a signed number.
std::uint64_t provisional_number(const std::string& text) {
  return (std::hash<std::string>{}(text) >> 2) | (std::uint64_t{1} << 62);
}

dcs::Version provisional_version(const State::Key& key) {
  return {1, provisional_number(key.value)};
}

}  // namespace

void use_provisional_versions(const State& stored, State& draft) {
  if (draft.changed == stored.changed) return;

  std::string versions;
  for (auto& [name, key] : draft.keys) {
    const auto* before = stored.find(name);
    if (before == nullptr || *before != key) key.version = provisional_version(key);
    versions += fmt::format("{}={} ", name, key.version.count);
  }
  draft.changed = provisional_number(versions);
}

bool has_version(const State::Key& key, dcs::Version version) {
  return version == key.version || version == provisional_version(key);
}

}  // namespace spilo::kubernetes
