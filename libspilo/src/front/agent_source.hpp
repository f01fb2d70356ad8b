// Where an Agent reads its configuration, at the start and at each reload.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "environment.hpp"
#include "spilo/config/load.hpp"

namespace spilo::front {

class AgentSource {
 public:
  static AgentSource file(const std::string& path) {
    AgentSource source;
    source.paths_ = {std::filesystem::absolute(path)};  // the program can change its directory
    source.environment_ = environment();
    return source;
  }

  static AgentSource text(const std::string& yaml) {
    AgentSource source;
    source.environment_.insert(environment().extract("CREDENTIALS_DIRECTORY"));
    source.environment_["SPILO_CONFIGURATION"] = yaml;
    return source;
  }

  config::Loaded load() const {
    auto loaded = config::load(paths_, environment_);
    if (paths_.empty())
      for (auto& problem : loaded.problems) problem.file = "configuration text";
    return loaded;
  }

 private:
  std::vector<std::string> paths_;
  config::Environment environment_;
};

}  // namespace spilo::front
