#include "common/system/log.hpp"

#include <cstdio>

#include "spilo/core/json.hpp"

namespace common {

std::string log_line(bool json, std::string_view source, std::string_view text) {
  if (!json) return std::string(text) + '\n';
  auto object = spilo::json::Value::object();
  object.set("message", std::string(text)).set("source", std::string(source));
  return spilo::json::dump(object, spilo::json::Style::spaced) + '\n';
}

void write_log(bool json, std::string_view text) {
  const auto line = log_line(json, "container", text);
  std::fwrite(line.data(), 1, line.size(), stdout);
  std::fflush(stdout);
}

}  // namespace common
