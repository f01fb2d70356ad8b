#include "settings/accepted_files.hpp"

#include <fmt/format.h>

#include "base/files.hpp"

namespace spilo::pg {

std::string AcceptedFiles::path(std::string_view what) const {
  return fmt::format("{}/spilo.accepted.{}", data_dir_, what);
}

json::Value AcceptedFiles::parameters() const {
  const auto text = read_file(path("json"));
  auto parsed = text.has_value() ? json::parse(*text) : Result<json::Value>(json::Value());
  return parsed.has_value() ? std::move(*parsed) : json::Value();
}

std::string AcceptedFiles::parameter(const std::string& name) const {
  const auto known = parameters();
  const auto* all = known.find("parameters");
  return all != nullptr ? all->get_string(name) : std::string();
}

bool Refusals::note(const std::string& what, std::string why) {
  auto& known = reasons_[what];
  if (known == why) return false;
  if (why.empty())
    log_.info("PostgreSQL accepts {} again", what);
  else
    log_.error("{}", why);
  known = std::move(why);
  return true;
}

std::string Refusals::all() const {
  std::string out;
  for (const auto& [what, why] : reasons_)
    if (!why.empty()) out += (out.empty() ? "" : "; ") + why;
  return out;
}

}  // namespace spilo::pg
