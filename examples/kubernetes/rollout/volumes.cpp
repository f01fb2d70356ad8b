#include "rollout/volumes.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <utility>

namespace rollout {
namespace {

constexpr const char* size_path = "spec.resources.requests.storage";

std::string name_of(const json::Value& object) {
  return text_at(object, "metadata.name");
}

// Throws unless both lists have the same volumes with the same classes.
void require_same_volumes(const json::Array& present, const json::Array& wanted) {
  const auto describe = [](const json::Array& templates) {
    std::string out;
    for (const auto& one : templates) {
      const auto kind = text_at(one, "spec.storageClassName");
      out += fmt::format("{}{} ({})",
                         out.empty() ? "" : " and ",
                         name_of(one),
                         kind.empty() ? "default class" : "class " + kind);
    }
    return out;
  };

  if (describe(present) != describe(wanted))
    throw Refusal(fmt::format(
        "each node has the volumes {}, but the values ask for {}. Kubernetes can't change this. "
        "Keep the old values, or install a clone with the new ones",
        describe(present),
        describe(wanted)));
}

}  // namespace

double bytes_of(const std::string& quantity) {
  const auto digits = std::min(quantity.find_first_not_of("0123456789."), quantity.size());
  const auto number = std::strtod(quantity.substr(0, digits).c_str(), nullptr);
  const auto unit = quantity.substr(digits);
  if (digits > 0 && unit.empty()) return number;
  // The API server writes a size that is no whole number of bytes in thousandths.
  if (digits > 0 && unit == "m") return number / 1000;

  const bool binary = unit.size() == 2 && unit.back() == 'i';
  const auto power = std::string_view(binary ? "KMGTPE" : "kMGTPE").find(unit[0]);
  if (digits > 0 && power != std::string_view::npos && (binary || unit.size() == 1))
    return number * std::pow(binary ? 1024 : 1000, power + 1);

  char* end = nullptr;
  const auto with_exponent = std::strtod(quantity.c_str(), &end);
  if (digits > 0 && *end == '\0') return with_exponent;
  throw Refusal(fmt::format("'{}' is not a size, such as 10Gi", quantity));
}

std::optional<json::Value> with_sizes(const json::Value& stateful_set, const Plan& plan) {
  auto templates = list_at(stateful_set, "spec.volumeClaimTemplates");
  require_same_volumes(templates, plan.claims);

  auto annotations = value_at(stateful_set, "metadata.annotations");
  bool differs = false;
  for (std::size_t i = 0; i < templates.size(); ++i) {
    const auto present = text_at(templates[i], size_path);
    const auto wanted = text_at(plan.claims[i], size_path);
    if (std::abs(bytes_of(present) - bytes_of(wanted)) < 1) continue;

    // A rollback asks for a size that the release had before. The claims then stay as they are.
    const auto key = "libspilo/first-size-" + name_of(templates[i]);
    const auto first = annotations.get_string(key, present);
    if (bytes_of(wanted) < bytes_of(first))
      throw Refusal(fmt::format(
          "the volume {} has {}, and Kubernetes can't shrink it to {}. Keep its size, or install a "
          "clone with smaller volumes",
          name_of(templates[i]),
          present,
          wanted));

    annotations.set(key, first);
    json::merge_patch(templates[i], nested(size_path, wanted));
    differs = true;
  }
  if (!differs) return std::nullopt;

  auto out = stateful_set;
  out.erase("status");
  out.find("spec")->set("volumeClaimTemplates", std::move(templates));
  auto& metadata = out.find("metadata")->set("annotations", std::move(annotations));
  for (const char* key :
       {"uid", "resourceVersion", "creationTimestamp", "generation", "managedFields"})
    metadata.erase(key);
  return out;
}

std::optional<json::Value> expansion_of(const json::Value& claim,
                                        const json::Value& from_template) {
  if (text_at(claim, "status.phase") != "Bound") return std::nullopt;

  const auto wanted = text_at(from_template, size_path);
  if (bytes_of(wanted) < bytes_of(text_at(claim, size_path)) + 1) return std::nullopt;
  return nested(size_path, wanted);
}

}  // namespace rollout
