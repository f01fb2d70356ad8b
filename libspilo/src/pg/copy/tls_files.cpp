#include "copy/tls_files.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <iomanip>
#include <set>
#include <sstream>

#include "base/files.hpp"
#include "datadir/linked_places.hpp"
#include "settings/conf_lines.hpp"

namespace spilo::pg {
namespace {

constexpr std::array<std::string_view, 6> tls_parameters = {"ssl_cert_file",
                                                            "ssl_key_file",
                                                            "ssl_ca_file",
                                                            "ssl_crl_file",
                                                            "ssl_crl_dir",
                                                            "ssl_dh_params_file"};

// After this line, the copy has one record for each file: its mode as stat() reports it, its name
// below the data directory, and its content or the text of the link.
constexpr std::string_view tls_heading = "libspilo keeps the TLS files of this node here\n";

// Returns the part of `path` below the data directory, up to the first symbolic link. Empty: the
// path leads elsewhere.
std::string name_in_data(const Places& places, const std::string& path) {
  namespace fs = std::filesystem;
  for (const auto& root : {from_root(places.data_dir()), from_root(places.given_data_dir())}) {
    const auto below = (fs::path(root) / path).lexically_normal().lexically_relative(root);
    if (below.empty() || below == "." || *below.begin() == "..") continue;
    fs::path name;
    for (const auto& part : below) {
      name /= part;
      if (!link_text(root / name).empty()) break;
    }
    return name;
  }
  return {};
}

Result<void> add_tls_record(std::ostream& out,
                            const std::string& data_dir,
                            const std::string& name) {
  const auto path = data_dir + "/" + name;
  struct stat info{};
  if (::lstat(path.c_str(), &info) != 0) return {};
  if (S_ISDIR(info.st_mode)) {
    for (const auto& entry : names_in(path)) {
      const auto added = add_tls_record(out, data_dir, fmt::format("{}/{}", name, entry));
      if (added.has_error()) return added.error();
    }
    return {};
  }

  // PostgreSQL can't use a file that it can't read.
  const bool is_link = S_ISLNK(info.st_mode);
  if (!is_link && (!S_ISREG(info.st_mode) || ::access(path.c_str(), R_OK) != 0)) return {};
  const auto content = is_link ? Result<std::string>(link_text(path)) : read_file(path);
  if (content.has_error()) return content.error();
  // The agent will own the file. PostgreSQL lets a group read a key only if root owns that key.
  if (info.st_uid != ::geteuid()) info.st_mode = (info.st_mode & S_IFMT) | 0600;
  out << info.st_mode << ' ' << std::quoted(name) << ' ' << std::quoted(*content) << '\n';
  return {};
}

}  // namespace

std::vector<std::string> TlsFiles::configured_paths() const {
  std::vector<std::string> out = {"server.crt", "server.key"};  // PostgreSQL's defaults
  for (const auto& file : {configuration_.path(), places_.data_dir() + "/postgresql.auto.conf"})
    for (const auto& line : read_conf_lines(file).lines)
      if (std::ranges::contains(tls_parameters, line.name)) out.push_back(line.value);
  for (const auto name : tls_parameters)
    if (const auto* value = configuration_.settings().parameter(name)) out.push_back(*value);
  for (const auto* one : {&options_.superuser, &options_.replication, &options_.rewind})
    out.insert(out.end(),
               {one->sslcert, one->sslkey, one->sslrootcert, one->sslcrl, one->sslcrldir});
  return out;
}

std::string TlsFiles::kept() const {
  const auto text = read_file(places_.tls_copy());
  return text.has_value() && text->starts_with(tls_heading) ? *text : in_memory_;
}

Result<void> TlsFiles::keep() {
  if (!kept().empty()) return {};
  std::set<std::string> names;
  for (const auto& path : configured_paths()) names.insert(name_in_data(places_, path));
  names.erase("");

  std::ostringstream records;
  for (const auto& name : names) {
    const auto added = add_tls_record(records, places_.data_dir(), name);
    if (added.has_error()) return added.error().in("keep the TLS files");
  }
  if (records.str().empty()) return {};

  const auto text = std::string(tls_heading) + records.str();
  const auto written = write_file(places_.tls_copy(), text, 0600);
  if (written.has_error()) return written.error().in("keep the TLS files");
  in_memory_ = text;
  return {};
}

Result<void> TlsFiles::put_back() {
  const auto text = kept();
  if (text.empty() || !exists(places_.data_dir() + "/PG_VERSION")) return {};

  std::istringstream records(text.substr(tls_heading.size()));
  mode_t mode = 0;
  for (std::string name, content; records >> mode >> std::quoted(name) >> std::quoted(content);) {
    const auto path = places_.data_dir() + "/" + name;
    std::error_code ignored;  // the write reports the problem
    std::filesystem::create_directories(parent_of(path), ignored);
    const auto written =
        S_ISLNK(mode) ? write_link(path, content) : write_file(path, content, mode & 0777);
    if (written.has_error()) return written.error().in("put back the TLS files");
  }

  in_memory_.clear();
  return write_files({{.path = places_.tls_copy(), .content = {}, .removed = true}});
}

}  // namespace spilo::pg
