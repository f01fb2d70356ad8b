#include "setup/managed_files.hpp"

#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "setup/secrets.hpp"

namespace setup {
namespace {

bool has_owner_and_mode(const std::string& root, const File& file) {
  if (file.owner.empty()) return true;

  struct stat status{};
  const auto* user = ::getpwnam(file.owner.c_str());
  return user != nullptr && ::stat((root + file.path).c_str(), &status) == 0 &&
         status.st_uid == user->pw_uid && (status.st_mode & ALLPERMS) == file.mode;
}

}  // namespace

Checksums checksums_of(const Files& files) {
  Checksums out;
  for (const auto& file : files) out[file.path] = sha256_text(file.content);
  return out;
}

Value checksums_document(const Checksums& checksums) {
  return spilo::json::Object(checksums.begin(), checksums.end());
}

Checksums checksums_in(const Value* document) {
  Checksums out;
  if (document != nullptr && document->is_object())
    for (const auto& [path, checksum] : *document->as_object()) out[path] = checksum.scalar_text();
  return out;
}

FilePlan plan_files(const std::string& root, const Files& wanted, const Checksums& written) {
  FilePlan plan;
  auto unwanted = written;
  for (const auto& file : wanted) {
    unwanted.erase(file.path);
    const auto present = read_if_present(root + file.path);
    if (present == file.content) {
      if (!has_owner_and_mode(root, file)) plan.writes.push_back(file);
      continue;
    }

    const auto last = written.find(file.path);
    if (present && last == written.end())
      plan.foreign.push_back(file.path);
    else if (!present || sha256_text(*present) == last->second)
      plan.writes.push_back(file);
    else if (sha256_text(file.content) == last->second)
      plan.edited.push_back(file.path);
    else
      plan.conflicts.push_back(file);
  }

  for (const auto& [path, checksum] : unwanted)
    if (const auto present = read_if_present(root + path);
        present && sha256_text(*present) == checksum)
      plan.deletions.push_back(path);
  return plan;
}

void print_plan(const std::string& root, const FilePlan& plan) {
  for (const auto& file : plan.writes) fmt::print("write   {}{}\n", root, file.path);
  for (const auto& path : plan.deletions) fmt::print("delete  {}{}\n", root, path);
  for (const auto& path : plan.edited) fmt::print("keep    {}{}, which is edited\n", root, path);
}

void apply_plan(const std::string& root, const FilePlan& plan) {
  for (const auto& file : plan.writes) put_file(root, file);

  for (const auto& path : plan.deletions) {
    std::filesystem::path name = root + path;
    std::filesystem::remove(name);
    do name = name.parent_path();
    while (::rmdir(name.c_str()) == 0);
  }
}

}  // namespace setup
