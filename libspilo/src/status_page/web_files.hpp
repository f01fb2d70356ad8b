// The files of the folder web/, which cmake/Embed.cmake compiles into the library.
#pragma once

#include <string_view>

namespace spilo::page {

// The content of the file with this name, such as "page.css". Empty: there is no such file.
std::string_view web_file(std::string_view name) noexcept;

}  // namespace spilo::page
