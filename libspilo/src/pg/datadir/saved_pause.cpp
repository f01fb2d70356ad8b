#include "datadir/saved_pause.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <utility>

#include "model/dynamic_config.hpp"
#include "os/file_descriptor.hpp"

namespace spilo::pg {
namespace {

bool shows_pause(const std::string& text) {
  const auto document = json::parse(text);
  const auto config = document.has_value() ? parse_dynamic_config(*document) : std::nullopt;
  return config && config->pause;
}

// The file may come from Patroni, and `pause` has several spellings. So the parser confirms the change.
Result<void> overwrite_pause(const std::string& path) {
  const auto text = read_file(path);
  if (text.has_error() && !text.error().is(errc::not_found)) return text.error();
  if (text.has_error() || !shows_pause(*text)) return {};
  constexpr std::string_view key = R"("pause")";
  for (auto found = text->find(key); found != std::string::npos;
       found = text->find(key, found + 1)) {
    const auto at = text->find(':', found) + 1;
    const auto size = text->find_first_of(",}", at) - at;
    std::string value = size >= 4 ? "null" : "0";
    value.resize(size, ' ');
    const auto changed = std::string(*text).replace(at, size, value);
    if (json::parse(changed).has_error() || shows_pause(changed)) continue;
    const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_DSYNC | O_CLOEXEC));
    if (!file || ::pwrite(file.get(), value.data(), size, static_cast<off_t>(at)) < 0)
      return file_error("write", path);
    break;
  }
  return {};
}

}  // namespace

Async<void> SavedPause::end(std::string path, TimePoint deadline) {
  const bool told = std::exchange(failed_, false);
  std::function<Result<DiskWriter::Work>()> choose = [&path] {
    return DiskWriter::Work([path] { return overwrite_pause(path); });
  };
  const auto saved = co_await writer_.run(std::move(choose), deadline);
  failed_ = saved.has_error() && !saved.error().is(errc::cancelled);
  if (failed_ && !told)
    log_.warning(
        "the data directory may still show a pause ({}). An agent that starts without the store "
        "would then not end a second primary",
        saved.error().text());
  co_return saved;
}

}  // namespace spilo::pg
