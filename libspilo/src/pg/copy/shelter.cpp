#include "copy/shelter.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <sstream>

#include "datadir/method_files.hpp"
#include "datadir/writers.hpp"
#include "guard/end_server.hpp"

namespace spilo::pg {

namespace {

Result<void> remove_server_files(const LinkedPlace& place, const std::string& data_dir) {
  for (const auto& name : server_files_in(place, data_dir)) {
    const auto file = fmt::format("{}/{}", place.path, name);
    std::error_code error;
    std::filesystem::remove_all(file, error);
    if (error)
      return Error(errc::command_failed, fmt::format("remove {}: {}", file, error.message()));
  }
  sync_directory(place.path);
  return {};
}

}  // namespace

// Each field ends with a zero byte, which neither a path nor a text file contains.
std::string Shelter::text_of(const Record& record) {
  std::string out;
  const auto add = [&out](std::initializer_list<std::string_view> fields) {
    for (const auto field : fields) out.append(field).push_back('\0');
  };
  add({record.data});
  for (const auto& [from, to] : record.moved) add({"moved", from.link, from.target, from.path, to});
  for (const auto& folder : record.folders) add({"folder", folder});
  for (const auto& file : record.files)
    add({file.removed ? "absent" : "file", file.path, file.content, std::to_string(file.mode)});
  return out;
}

Result<Shelter::Record> Shelter::load() const {
  const auto text = read_file(path());
  if (text.has_error()) return text.error();
  std::istringstream fields(*text);
  const auto next = [&fields] {
    std::string field;
    std::getline(fields, field, '\0');
    return field;
  };
  const auto next_mode = [&next] { return static_cast<mode_t>(std::atoi(next().c_str())); };
  Record out;
  out.data = next();
  while (fields.good() && fields.peek() != EOF) {
    const auto kind = next();
    if (kind == "moved")
      out.moved.push_back({{next(), next(), next()}, next()});
    else if (kind == "folder")
      out.folders.push_back(next());
    else if (kind == "file" || kind == "absent")
      out.files.push_back({next(), next(), next_mode(), kind == "absent"});
    else
      fields.setstate(std::ios::failbit);
  }
  if (fields.fail() || !text->ends_with('\0'))
    return Error(errc::invalid_argument,
                 path() + " is damaged: remove this file, and run `spiloctl reinit`");
  return out;
}

void Shelter::list_configuration(Record& record) const {
  if (!configuration_.is_outside()) return;
  auto present = method_files_in(configuration_.directory(), places_);
  record.folders = std::move(present.folders);
  record.files = std::move(present.texts);
  const auto server = configuration_.place();
  for (const auto& file :
       {server.config_file, configuration_.base_path(), server.hba_file, server.ident_file}) {
    if (!exists(file)) record.files.push_back({file, "", 0600, true});
    // If the program removes the link, a plain file takes its place.
    if (const auto text = read_file(file); text.has_value() && !link_text(file).empty())
      record.files.push_back({file, *text, 0600});
  }
}

// Moves the server's files in from.path to the directory `to`, which is on the same file system.
Result<void> Shelter::move_files(const LinkedPlace& from, const std::string& to) const {
  const auto names = server_files_in(from, places_.data_dir());
  if (names.empty()) return {};
  if (::mkdir(to.c_str(), 0700) != 0 && errno != EEXIST) return file_error("create", to);
  sync_directory(parent_of(to));
  for (const auto& name : names) {
    const auto file = fmt::format("{}/{}", from.path, name);
    if (::rename(file.c_str(), fmt::format("{}/{}", to, name).c_str()) != 0)
      return file_error("move to " + to, file);
  }
  sync_directory(to);
  sync_directory(from.path);
  return {};
}

bool Shelter::occupies_tablespace() const {
  const auto linked = linked_places(places_.data_dir());
  return linked.has_value() && std::ranges::any_of(*linked, [this](const LinkedPlace& place) {
           const auto next = copy_.new_place(place.path);
           return place.link != wal_link &&
                  next.substr(0, next.rfind(place_suffix)).ends_with(place_below);
         });
}

Result<void> Shelter::prepare(const std::string& directory) {
  if (auto settled = settle(); settled.has_error()) return settled;
  wal_place_.clear();
  const auto& data_dir = places_.data_dir();
  const auto linked = linked_places(data_dir);
  if (linked.has_error()) return linked.error();
  Record record;
  record.data = identity();
  for (const auto& place : *linked) {
    if (record.data.empty() || lies_in(place, data_dir) ||
        server_files_in(place, data_dir).empty() || running_server_uses(place.path))
      continue;
    // The digits keep the names apart if the WAL and a tablespace share a directory.
    auto to = fmt::format("{}{:03}", copy_.new_place(place.path), record.moved.size());
    while (exists(to)) to += '0';
    record.moved.push_back({place, to});
  }
  list_configuration(record);
  if (record.moved.empty() && record.files.empty()) return {};
  auto done = write_file(path(), text_of(record), 0600);
  for (const auto& [from, to] : record.moved) {
    // The link changes last. So if it leads to `to`, all old files are there.
    if (done.has_value()) done = move_files(from, to);
    if (done.has_value()) done = write_link(fmt::format("{}/{}", data_dir, from.link), to);
    if (done.has_error()) return done;
    log_.info("the old files in {} are kept in {} during the copy", from.path, to);
    if (from.link == wal_link) wal_place_ = from.path;
  }
  // The last line of the main file overrides the included files.
  const auto main = std::ranges::find(record.files, configuration_.path(), &NewFile::path);
  if (done.has_error() || main == record.files.end() || main->removed) return done;
  return write_file(
      main->path, main->content + "\n" + conf_line("data_directory", directory), main->mode);
}

Result<void> Shelter::restore_places(const Record& record) {
  if (record.moved.empty()) return {};
  // The program's files become a part of the incomplete copy, and are removed with it.
  std::vector<std::string> discarded;
  discarded.reserve(record.moved.size());
  for (const auto& moved : record.moved) discarded.push_back(moved.to + "9");
  const auto marked = copy_.mark_building(discarded);
  Result<void> done;
  for (std::size_t i = 0; i < record.moved.size() && done.has_value(); ++i) {
    const auto& [from, to] = record.moved[i];
    if (const auto volume = missing_mount_of(to); !volume.empty())
      return Error(errc::unavailable,
                   volume + " is not mounted: mount it, or remove its line from /etc/fstab");
    if (!exists(to)) continue;
    // The link changes first. So if it leads to the usual place, no file there is the program's.
    if (const auto link = fmt::format("{}/{}", places_.data_dir(), from.link);
        link_text(link) == to) {
      // The program may have filled the volume. Then its files can't move, and are removed at once.
      if (marked.has_error() || move_files(from, discarded[i]).has_error())
        done = remove_server_files(from, places_.data_dir());
      if (done.has_value()) done = write_link(link, from.target);
    }
    if (done.has_value()) done = move_files({from.link, to, to}, from.path);
    if (done.has_value()) ::rmdir(to.c_str());
  }
  return done;
}

Result<void> Shelter::restore_configuration(const Record& record) const {
  std::error_code ignored;  // the start of the server reports a missing directory
  for (const auto& folder : record.folders) std::filesystem::create_directories(folder, ignored);
  for (const auto& file : record.files) {
    const auto present = read_file(file.path);
    if (present.has_error()) {
      if (!present.error().is(errc::not_found)) return present.error();
      if (!file.removed) std::filesystem::create_directories(parent_of(file.path), ignored);
    } else if (!file.path.ends_with(".conf") || (!file.removed && *present == file.content)) {
      continue;
    } else if (file.removed ||
               *present != file.content + "\n" + conf_line("data_directory", places_.data_dir())) {
      // A person may have edited the file meanwhile.
      const auto kept = file.path + ".discarded";
      if (::rename(file.path.c_str(), kept.c_str()) != 0) return file_error("rename", file.path);
      log_.warning("{} was written during the failed attempt, and is kept as {}", file.path, kept);
    }
    if (auto written = write_files({file}); written.has_error()) return written;
  }
  return {};
}

Result<void> Shelter::settle() {
  if (!exists(path())) return {};
  copy_.finish_swap();
  if (data_.exchanging()) return {};
  const auto record = load();
  if (record.has_error()) return record.error();
  const auto present = identity();
  const bool replaced = !present.empty() && present != record->data;
  // A creation can still be given up. A server that a person has started needs its files.
  if (replaced ? exists(places_.creating_marker())
               : guard::server_processes_exist(places_.data_dir().c_str()))
    return {};
  end_writers_of(places_.new_dir());
  end_writers_of(places_.data_dir());
  Result<void> done;
  if (!record->files.empty()) done = write_final_name(configuration_.directory(), places_);
  if (done.has_value() && present == record->data) done = restore_places(*record);
  if (done.has_value() && !replaced) done = restore_configuration(*record);
  if (done.has_error()) return done.error().in("put back the files that a copy method has changed");
  return write_files({{path(), "", 0600, true}});
}

}  // namespace spilo::pg
