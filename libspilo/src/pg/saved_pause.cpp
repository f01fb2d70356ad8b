#include "saved_pause.hpp"

#include <fcntl.h>
#include <unistd.h>

#include "../core/file_descriptor.hpp"

namespace spilo::pg {
namespace {

Result<void> overwrite_pause(const std::string& path) {
  // The agent writes its JSON without spaces.
  constexpr std::string_view paused = R"("pause":true)";
  constexpr std::string_view resumed = R"("pause":null)";
  const auto text = read_file(path);
  const auto at = text.has_value() ? text->rfind(paused) : std::string::npos;
  if (at == std::string::npos) return {};
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_DSYNC | O_CLOEXEC));
  if (!file || ::pwrite(file.get(), resumed.data(), resumed.size(), static_cast<off_t>(at)) < 0)
    return file_error("write", path);
  return {};
}

}  // namespace

Async<void> end_saved_pause(DiskWriter& writer, std::string path) {
  std::function<Result<DiskWriter::Work>()> choose = [&path] {
    return DiskWriter::Work([path] { return overwrite_pause(path); });
  };
  co_return co_await writer.run(std::move(choose), TimePoint::max());
}

}  // namespace spilo::pg
