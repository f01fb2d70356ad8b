// Reads the small files of a service account or a kubeconfig.
#pragma once

#include <fmt/format.h>

#include <cerrno>
#include <cstring>
#include <fstream>
#include <sstream>
#include <string>

#include "spilo/core/error.hpp"

namespace spilo::kubernetes {

// Returns the file's text without the white space at its end.
inline Result<std::string> text_of_file(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file)
    return Error(errc::invalid_argument,
                 fmt::format("{} can't be read: {}", path, std::strerror(errno)));
  std::ostringstream content;
  content << file.rdbuf();
  auto text = std::move(content).str();
  text.erase(text.find_last_not_of(" \t\r\n") + 1);
  return text;
}

}  // namespace spilo::kubernetes
