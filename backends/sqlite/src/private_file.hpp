// Creates the store's files so that the user who runs the nodes can open them.
#pragma once

#include <string>

namespace spilo::sqlite {

// Creates the empty file `path` with mode 0600, unless it exists. Root gives it to the owner of
// `model`. The caller's next access to the file reports a failure.
void create_private_file(const std::string& path, const std::string& model);

}  // namespace spilo::sqlite
