// A part is a sequence of entries. Each entry is a letter and three fields, and each field is its
// length in decimal digits, a colon, and its bytes. All paths are relative to a data directory.
#include "upgrade/offer.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <functional>
#include <map>
#include <utility>
#include <vector>

#include "base/files.hpp"
#include "core/numbers.hpp"
#include "datadir/linked_places.hpp"
#include "net/seal.hpp"
#include "os/file_descriptor.hpp"

namespace spilo::pg {
namespace {

enum class OfferEntry : char {
  directory = 'd',   // path
  tablespace = 't',  // link, the old cluster's link to the same place
  file = 'f',        // path, size. The file has only zeros
  bytes = 'b',       // path, offset, bytes
  relation = 'r',    // path of the first file, its old path, "logged" or nothing
  changed = 'c',     // path of a file that differs from the replicas' one
};
constexpr std::size_t offer_part_bytes = 2 << 20;
constexpr std::size_t offer_block_bytes = 256 << 10;

using FileVisitor = std::function<Result<void>(const std::string& path, const struct stat&)>;

// Visits `path` and all below it, and follows links.
Result<void> visit_tree(const std::string& top, const std::string& path, const FileVisitor& visit) {
  const auto full = top + "/" + path;
  struct stat info{};
  if (::stat(full.c_str(), &info) != 0) return file_error("examine", full);
  auto done = visit(path, info);
  if (done.has_error() || !S_ISDIR(info.st_mode)) return done;
  const auto names = names_in(full);
  if (names.empty() && errno != 0) return file_error("read", full);
  for (const auto& name : names)
    if (done.has_value()) done = visit_tree(top, fmt::format("{}/{}", path, name), visit);
  return done;
}

bool is_first_file_of_relation(std::string_view path) {
  return path.find_last_not_of("0123456789") == path.rfind('/');
}

FileStamps::mapped_type stamp_of_file(const struct stat& info) {
  return {info.st_size, std::int64_t{info.st_mtim.tv_sec} * 1'000'000'000 + info.st_mtim.tv_nsec};
}

class OfferWriter {
 public:
  OfferWriter(const Workspace& space,
              const std::string& secret,
              const FileStamps& before,
              const std::atomic<bool>& called_off)
      : space_(space), secret_(secret), before_(before), called_off_(called_off) {}

  Result<Offer> write() {
    const auto old_links = linked_places(space_.data());
    const auto new_links = linked_places(space_.fresh());
    if (old_links.has_error()) return old_links.error();
    if (new_links.has_error()) return new_links.error();
    auto done = note_old_files("base");
    for (const auto name : cluster_entries)
      if (done.has_value()) done = add_cluster_entry(std::string(name));
    for (const auto& place : *new_links) {
      if (place.link == wal_link || done.has_error()) continue;
      const auto old = std::ranges::find(*old_links, place.path, &LinkedPlace::path);
      if (old == old_links->end()) return Error(errc::not_found, place.path + " has no old link");
      done = note_old_files(old->link + "/" + tablespace_folder(space_.data()));
      if (done.has_value()) done = add(OfferEntry::tablespace, place.link, old->link);
      if (done.has_value()) done = add_tree(place.link + "/" + tablespace_folder(space_.fresh()));
    }
    // A replica's own files replace the empty ones that the restore of the schema has created.
    for (const auto& [path, old] : relations_) {
      const bool logged = !exists(fmt::format("{}/{}_init", space_.data(), old));
      if (done.has_value()) done = add(OfferEntry::relation, path, old, logged ? "logged" : "");
    }
    if (done.has_value()) done = end_part();
    if (done.has_error()) return done.error();
    return offer_;
  }

 private:
  Result<void> note_old_files(const std::string& path) {
    return visit_tree(space_.data(), path, [this](const auto& file, const struct stat& info) {
      if (S_ISREG(info.st_mode) && info.st_nlink > 1) old_[{info.st_dev, info.st_ino}] = file;
      return Result<void>{};
    });
  }

  Result<void> add_cluster_entry(const std::string& name) {
    // Slots and statistics belong to one server.
    const bool empty = name == "pg_tblspc" || name == "pg_replslot" || name == "pg_stat";
    return empty ? add(OfferEntry::directory, name) : add_tree(name);
  }

  Result<void> add_tree(const std::string& top) {
    return visit_tree(space_.fresh(), top, [this](const auto& path, const struct stat& info) {
      if (S_ISDIR(info.st_mode)) return add(OfferEntry::directory, path);
      const auto old = old_.find({info.st_dev, info.st_ino});
      if (old == old_.end()) return add_file(path, info.st_size);
      if (is_first_file_of_relation(path)) relations_.emplace_back(path, old->second);

      const auto stamp = before_.find(old->first);
      if (stamp != before_.end() && stamp->second == stamp_of_file(info)) return Result<void>{};
      offer_.relations_changed = true;
      return add(OfferEntry::changed, path);
    });
  }

  Result<void> add_file(const std::string& path, off_t size) {
    const auto full = space_.fresh() + "/" + path;
    const FileDescriptor file(::open(full.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) return file_error("open", full);
    auto done = add(OfferEntry::file, path, std::to_string(size));
    for (off_t at = 0; at < size && done.has_value();) {
      const auto got = ::pread(file.get(), block_.data(), block_.size(), at);
      if (got <= 0) return file_error("read", full);
      const std::string_view bytes(block_.data(), static_cast<std::size_t>(got));
      if (bytes.find_first_not_of('\0') != bytes.npos)
        done = add(OfferEntry::bytes, path, std::to_string(at), bytes);
      at += got;
    }
    return done;
  }

  Result<void> add(OfferEntry kind,
                   std::string_view path,
                   std::string_view second = {},
                   std::string_view third = {}) {
    if (called_off_) return Error(errc::cancelled);
    part_ += static_cast<char>(kind);
    for (const auto field : {path, second, third})
      part_.append(std::to_string(field.size())).append(":").append(field);
    return part_.size() < offer_part_bytes ? Result<void>{} : end_part();
  }

  Result<void> end_part() {
    const auto sealed = net::seal(secret_, offer_.parts, part_);
    if (sealed.has_error()) return sealed.error();
    part_.clear();
    ::mkdir(parent_of(space_.part(0)).c_str(), 0700);
    return write_unsynced(space_.part(offer_.parts++), *sealed);
  }

  const Workspace& space_;
  const std::string& secret_;
  const FileStamps& before_;
  const std::atomic<bool>& called_off_;
  std::map<std::pair<dev_t, ino_t>, std::string> old_;  // the old files that have a second name
  std::vector<std::pair<std::string, std::string>> relations_;
  std::string block_ = std::string(offer_block_bytes, '\0');
  std::string part_;
  Offer offer_;
};

Result<void> take_directory(const Workspace& space, std::string_view name) {
  const auto path = fmt::format("{}/{}", space.fresh(), name);
  const bool elsewhere = name == wal_link && !space.wal_place().empty();
  const auto& real = elsewhere ? space.wal_place() : path;
  // The link comes first, so that the directory is found again after an interruption.
  if (elsewhere && ::symlink(real.c_str(), path.c_str()) != 0) return file_error("create", path);
  if (::mkdir(real.c_str(), 0700) != 0 || ::chmod(real.c_str(), space.directory_mode()) != 0)
    return file_error("create", real);
  return {};
}

Result<void> take_file(const std::string& path, off_t size, mode_t mode) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file || ::fchmod(file.get(), mode) != 0) return file_error("create", path);
  // PostgreSQL does not expect a full disk when it writes inside a file.
  errno = size == 0 ? 0 : ::posix_fallocate(file.get(), 0, size);
  return errno == 0 ? Result<void>{} : file_error("extend", path);
}

Result<void> take_bytes(const std::string& path, off_t offset, std::string_view bytes) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
  const auto put = file ? ::pwrite(file.get(), bytes.data(), bytes.size(), offset) : -1;
  return put == static_cast<ssize_t>(bytes.size()) ? Result<void>{} : file_error("write", path);
}

// Links all files that the replica has of one relation. They can differ from the leader's: the WAL
// has neither the map of free space nor the rows of an unlogged table.
Result<void> take_relation(const std::string& path, const std::string& old, bool logged) {
  if (logged && !exists(old)) return file_error("find", old);
  for (const char* fork : {"", "_fsm", "_vm"})
    for (int segment = 0;; ++segment) {
      const auto end = segment == 0 ? std::string(fork) : fmt::format("{}.{}", fork, segment);
      if (!exists(old + end)) break;
      ::unlink((path + end).c_str());
      if (::link((old + end).c_str(), (path + end).c_str()) != 0)
        return file_error("link to", old + end);
    }
  return {};
}

Result<void> take_entry(const Workspace& space,
                        OfferEntry kind,
                        const std::array<std::string_view, 3>& fields) {
  const auto path = fmt::format("{}/{}", space.fresh(), fields[0]);
  const auto old = [&] { return fmt::format("{}/{}", space.data(), fields[1]); };
  switch (kind) {
    case OfferEntry::directory:
      return take_directory(space, fields[0]);
    case OfferEntry::tablespace:
      if (link_text(old()).empty()) return file_error("read the link", old());
      if (const auto free = space.check_tablespace(without_links(old())); !free) return free;
      return write_link(path, without_links(old()));
    case OfferEntry::file:
      return take_file(path, first_number<off_t>(fields[1]), space.directory_mode() & 0640);
    case OfferEntry::bytes:
      return take_bytes(path, first_number<off_t>(fields[1]), fields[2]);
    case OfferEntry::relation:
      return take_relation(path, old(), !fields[2].empty());
    case OfferEntry::changed:
      return Error(errc::conflict,
                   fmt::format("the leader's file {} was written during pg_upgrade", fields[0]));
  }
  return Error(errc::protocol, "the leader's offer has an unknown entry: update this agent");
}

}  // namespace

std::string offer_secret(const std::string& in_store, const PgOptions& options) {
  return net::hmac(in_store, options.replication.password);
}

std::string with_secret_of_data(const std::string& secret, const Workspace& space) {
  // The 32 bytes of mock_authentication_nonce begin at offset 256, in version 18 at 257, and in
  // version 19 at 273.
  constexpr std::size_t begin = 257;
  constexpr std::size_t end = 288;
  const auto control = read_file(space.data() + "/global/pg_control");
  if (control.has_error() || control->size() < end) return {};  // seal() refuses this
  return net::hmac(secret, control->substr(begin, end - begin));
}

Result<FileStamps> stamp_relations(const Workspace& space) {
  FileStamps out;
  const FileVisitor stamp = [&out](const std::string&, const struct stat& info) {
    out[{info.st_dev, info.st_ino}] = stamp_of_file(info);
    return Result<void>{};
  };

  auto done = visit_tree(space.data(), "base", stamp);
  const auto folder = tablespace_folder(space.data());
  for (const auto& link : names_in(space.data() + "/pg_tblspc"))
    if (done.has_value())
      done = visit_tree(space.data(), fmt::format("pg_tblspc/{}/{}", link, folder), stamp);
  if (done.has_error()) return done.error();
  return out;
}

Result<Offer> write_offer(const Workspace& space,
                          const std::string& secret,
                          const FileStamps& before,
                          const std::atomic<bool>& called_off) {
  return OfferWriter(space, secret, before, called_off).write();
}

Result<void> take_part(const Workspace& space,
                       const std::string& secret,
                       std::uint64_t number,
                       const std::string& sealed) {
  auto part = net::unseal(secret, number, sealed);
  if (part.has_error()) part = net::unseal(with_secret_of_data(secret, space), number, sealed);
  if (part.has_error()) return part.error().in("all nodes need the same replication password");
  if (number == 0 && ::mkdir(space.fresh().c_str(), 0700) != 0)
    return file_error("create", space.fresh());
  for (std::string_view rest = *part; !rest.empty();) {
    const auto kind = static_cast<OfferEntry>(rest.front());
    rest.remove_prefix(1);
    std::array<std::string_view, 3> fields;
    for (auto& field : fields) {
      const auto size = static_cast<std::size_t>(first_number<off_t>(rest));
      const auto colon = rest.find(':');
      if (colon == rest.npos || size >= rest.size() - colon)
        return Error(errc::protocol, "the leader's offer has an incomplete entry");
      field = rest.substr(colon + 1, size);
      rest.remove_prefix(colon + 1 + size);
    }
    if (const auto taken = take_entry(space, kind, fields); taken.has_error()) return taken;
  }
  return {};
}

}  // namespace spilo::pg
