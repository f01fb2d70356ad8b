// Reads the small files of a service account or a kubeconfig.
#pragma once

#include <fmt/format.h>

#include <string>

#include "os/read_file.hpp"
#include "spilo/core/error.hpp"

namespace spilo::kubernetes {

// Returns the file's text without the white space at its end.
inline Result<std::string> text_of_file(const std::string& path) {
  const auto text = read_whole_file(path);
  if (!text)
    return Error(errc::invalid_argument,
                 fmt::format("{} can't be read: {}", path, text.error().message()));
  return text->substr(0, text->find_last_not_of(" \t\r\n") + 1);
}

}  // namespace spilo::kubernetes
