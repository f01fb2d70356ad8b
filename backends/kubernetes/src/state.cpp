#include "state.hpp"

#include <fmt/format.h>

#include "core/numbers.hpp"
#include "spilo/core/json.hpp"

namespace spilo::kubernetes {
namespace {

// A renewal changes only the second annotation, so its request stays small.
constexpr const char* keys_annotation = "libspilo/keys";
constexpr const char* sessions_annotation = "libspilo/sessions";

}  // namespace

const std::string& value_of(const Annotations& annotations, std::string_view name) {
  static const std::string none;
  const auto found = annotations.find(name);
  return found == annotations.end() ? none : found->second;
}

std::uint64_t number_in(std::string_view text) {
  return exact_number<std::uint64_t>(text).value_or(0);
}

Result<State> state_in(const Annotations& annotations) {
  if (!annotations.contains(keys_annotation) && !annotations.contains(sessions_annotation))
    return State();
  const auto keys = json::parse(value_of(annotations, keys_annotation));
  const auto head = json::parse(value_of(annotations, sessions_annotation));
  if (!keys || !head || head->get_int("format") != record::state_format)
    return Error(errc::protocol,
                 fmt::format("the annotations {} and {} are damaged, or from a later version of "
                             "libspilo; upgrade this program, or delete the object",
                             keys_annotation,
                             sessions_annotation));
  return record::state_of(*keys, *head);
}

void store_state(const State& state, Annotations& annotations) {
  State stored = state;
  std::erase_if(stored.sessions,
                [](const auto& one) { return one.first.starts_with(patroni_session); });
  annotations[keys_annotation] = json::dump(record::keys_json(stored));
  annotations[sessions_annotation] = json::dump(record::head_json(stored));
}

std::size_t size_of(const Annotations& annotations) {
  std::size_t size = 0;
  for (const auto& [name, value] : annotations) size += name.size() + value.size();
  return size;
}

}  // namespace spilo::kubernetes
