// Parses the target of an HTTP request: path and parameters. No I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace spilo::rest {

// For example, the target "/replica?lag=10MB&tag_zone=a" has the path "/replica" and the parameters
// lag and tag_zone. Names and values are decoded. An invalid %-escape stays as it is.
class Target {
 public:
  Target() = default;
  explicit Target(std::string_view text);

  const std::string& path() const noexcept { return path_; }
  // The part between the first and the second slash, which decides the route. Empty for "/".
  std::string_view first_segment() const noexcept;
  const std::vector<std::pair<std::string, std::string>>& parameters() const noexcept {
    return parameters_;
  }
  // The value of the first parameter with this name.
  std::optional<std::string_view> find(std::string_view name) const noexcept;

 private:
  std::string path_ = "/";
  std::vector<std::pair<std::string, std::string>> parameters_;
};

}  // namespace spilo::rest
