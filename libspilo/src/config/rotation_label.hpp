// Names a rotation of a password, so that a program can show in public which one it knows.
#pragma once

#include <string>

namespace spilo::config {

// Eight hexadecimal digits of a hash. Empty if `former` is empty.
std::string rotation_label(const std::string& former, const std::string& password);

}  // namespace spilo::config
