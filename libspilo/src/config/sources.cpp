#include "sources.hpp"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <iterator>

#include "config/sample.hpp"
#include "config/yaml.hpp"
#include "model/spelling.hpp"
#include "os/read_file.hpp"

namespace spilo::config {
namespace {

namespace fs = std::filesystem;

constexpr std::array<std::string_view, 6> secret_keys = {
    "password", "former_password", "sslpassword", "keyfile_password", "key_password", "token"};
constexpr std::size_t file_bytes_max = 4u << 20;

Result<std::string> read_file(const std::string& path) {
  auto text = read_whole_file(path, file_bytes_max);
  if (text) return std::move(*text);
  if (text.error() == std::errc::is_a_directory)
    return Error(errc::invalid_argument, "it is a directory, not a file");
  if (text.error() == std::errc::file_too_large)
    return Error(
        errc::invalid_argument,
        fmt::format("is larger than {} MiB: this is no configuration", file_bytes_max >> 20));
  return Error(errc::not_found, "can't be read: " + text.error().message());
}

bool readable_by_everybody(const std::string& path) {
  struct stat status{};
  return ::stat(path.c_str(), &status) == 0 && (status.st_mode & S_IROTH) != 0;
}

bool holds_secret(const json::Value& value) {
  if (const auto* array = value.as_array()) return std::ranges::any_of(*array, holds_secret);
  const auto* object = value.as_object();
  return object != nullptr && std::ranges::any_of(*object, [](const json::Member& member) {
           const auto* text = member.second.as_string();
           // The keys of backup.pgbackrest have the names of pgBackRest's options.
           const auto& key = member.first;
           const bool of_repository =
               key.starts_with("repo") && (key.ends_with("-pass") || key.ends_with("-key-secret") ||
                                           key.ends_with("-azure-key"));
           return ((is_secret(key) || of_repository) && text != nullptr && !text->empty()) ||
                  holds_secret(member.second);
         });
}

void whole_file_problem(Reporter& report, const std::string& file, std::string message) {
  report.add_located({.message = std::move(message), .file = file});
}

// Reads the login of a section in Patroni's older form, `auth: username:password`. If the section
// also has `authentication`, that one is used.
void read_old_login(json::Value& document, const std::string& name, Reporter& report) {
  auto* section = document.find(name);
  const auto* given = section != nullptr ? section->find("auth") : nullptr;
  if (given == nullptr) return;
  const std::string text = given->is_string() ? *given->as_string() : std::string();
  const auto colon = text.find(':');
  if (!given->is_null() && colon == std::string::npos)
    report.warning(name + ".auth", "has no effect: it must be a text such as username:password");
  section->erase("auth");
  if (colon == std::string::npos || section->find("authentication") != nullptr) return;
  auto login = json::Value::object();
  login.set("username", text.substr(0, colon)).set("password", text.substr(colon + 1));
  section->set("authentication", std::move(login));
}

// Merges one text into the document. `file` names the text in messages. Returns whether the text
// holds secrets.
bool add_text(json::Value& document,
              std::string_view text,
              const std::string& file,
              Reporter& report) {
  auto parsed = parse_yaml(text);
  if (!parsed) {
    whole_file_problem(report, file, "not YAML: " + parsed.error().detail());
    return false;
  }
  for (const auto& [path, line] : parsed->lines) report.place(path, Reporter::Place{file, line});
  for (const auto& twice : parsed->duplicates)
    report.warning(
        twice.path,
        fmt::format(
            "is given twice, in line {} and in line {}: the last one is used; remove the other",
            twice.first_line,
            twice.line));
  if (parsed->value.is_null()) return false;
  if (!parsed->value.is_object()) {
    whole_file_problem(
        report, file, fmt::format("must hold keys and values, but {}", described(parsed->value)));
    return false;
  }
  for (const char* section : {"restapi", "ctl"}) read_old_login(parsed->value, section, report);
  const bool secret = holds_secret(parsed->value);
  if (document.as_object()->empty())
    document = std::move(parsed->value);
  else
    json::merge_patch(document, parsed->value);
  return secret;
}

void add_file(json::Value& document, const std::string& file, Reporter& report) {
  const auto text = read_file(file);
  if (!text) return whole_file_problem(report, file, text.error().detail());
  if (!add_text(document, *text, file, report) || !readable_by_everybody(file)) return;
  report.add_located({.severity = Problem::Severity::warning,
                      .message = "holds passwords and can be read by every user of this machine; "
                                 "chmod 600 it, or move them to files of their own (password_file)",
                      .file = file});
}

void add_path(json::Value& document, const std::string& path, Reporter& report) {
  std::error_code failure;
  if (!fs::is_directory(path, failure)) return add_file(document, path, report);
  std::vector<std::string> files;
  for (const auto& entry : fs::directory_iterator(path, failure)) {
    const auto extension = entry.path().extension();
    if (extension == ".yml" || extension == ".yaml") files.push_back(entry.path().string());
  }
  if (failure) return whole_file_problem(report, path, "can't be listed: " + failure.message());
  if (files.empty()) return whole_file_problem(report, path, "has no *.yml or *.yaml file");
  std::ranges::sort(files);
  for (const auto& file : files) add_file(document, file, report);
}

// Replaces `password_file: x` by `password: <content of x>`.
class SecretFiles {
 public:
  SecretFiles(const Environment& environment, Reporter& report) : report_(report) {
    const auto found = environment.find("CREDENTIALS_DIRECTORY");
    if (found != environment.end()) directory_ = found->second;
  }

  void resolve(json::Value& section, const std::string& path) {
    auto* members = section.as_object();
    if (members == nullptr) return;
    for (auto& [key, value] : *members) resolve(value, path.empty() ? key : path + "." + key);
    for (const auto secret : secret_keys) {
      const auto reference = fmt::format("{}_file", secret);
      const auto* found = section.find(reference);
      if (found == nullptr || found->is_null()) continue;
      const auto full = path.empty() ? reference : path + "." + reference;
      if (const auto* file = found->as_string(); file != nullptr && !file->empty())
        read_into(section, std::string(secret), full, *file);
      else
        report_.error(full, "must be the path of a file that holds the secret");
      section.erase(reference);
    }
  }

 private:
  void read_into(json::Value& section,
                 const std::string& secret,
                 const std::string& path,
                 const std::string& name) {
    if (section.find(secret) != nullptr)
      return report_.error(path, fmt::format("stands beside {}; give one of them", secret));
    const fs::path given(name);
    const auto file =
        given.is_relative() && !directory_.empty() ? (fs::path(directory_) / given).string() : name;
    auto text = read_file(file);
    if (!text) return report_.error(path, fmt::format("{} {}", file, text.error().detail()));
    while (!text->empty() && (text->back() == '\n' || text->back() == '\r')) text->pop_back();
    if (text->empty()) return report_.error(path, fmt::format("{} is empty", file));
    if (readable_by_everybody(file))
      report_.warning(
          path, fmt::format("{} can be read by every user of this machine; chmod 600 it", file));
    section.set(secret, std::move(*text));
  }

  std::string directory_;
  Reporter& report_;
};

}  // namespace

bool is_secret(std::string_view key) noexcept {
  return std::ranges::contains(secret_keys, key);
}

const std::string* find_variable(const Environment& environment, std::string_view name) {
  for (const char* prefix : {"SPILO_", "PATRONI_"}) {
    const auto found = environment.find(prefix + std::string(name));
    if (found != environment.end() && !found->second.empty()) return &found->second;
  }
  return nullptr;
}

void set_path(json::Value& document, std::string_view dotted, json::Value value) {
  auto* at = &document;
  for (;;) {
    const auto dot = dotted.find('.');
    const auto key = dotted.substr(0, dot);
    if (dot == std::string_view::npos) {
      at->set(std::string(key), std::move(value));
      return;
    }
    auto* next = at->find(key);
    if (next == nullptr || !next->is_object()) {
      at->set(std::string(key), json::Value::object());
      next = at->find(key);
    }
    at = next;
    dotted.remove_prefix(dot + 1);
  }
}

namespace {

// A container image can always pass the same path of a configuration file, even if no file is
// mounted there. So a missing file only causes a warning if the environment has the configuration
// or names the cluster.
std::vector<std::string> without_missing(std::vector<std::string> paths,
                                         const Environment& environment,
                                         Reporter& report) {
  if (find_variable(environment, "CONFIGURATION") == nullptr &&
      find_variable(environment, "SCOPE") == nullptr)
    return paths;
  std::erase_if(paths, [&](const std::string& path) {
    std::error_code failure;
    if (fs::status(path, failure).type() != fs::file_type::not_found) return false;
    report.add_located(
        {.severity = Problem::Severity::warning,
         .message = "does not exist; the configuration is taken from the environment alone",
         .file = path});
    return true;
  });
  return paths;
}

}  // namespace

json::Value gather(const std::vector<std::string>& given,
                   const Environment& environment,
                   Purpose purpose,
                   Reporter& report,
                   const std::vector<std::string>& own_stores) {
  const auto paths = purpose == Purpose::node ? without_missing(given, environment, report) : given;
  auto document = json::Value::object();
  const auto* whole = paths.empty() ? find_variable(environment, "CONFIGURATION") : nullptr;
  if (whole != nullptr) {
    add_text(document, *whole, "the environment's CONFIGURATION", report);
  } else {
    for (const auto& path : paths) add_path(document, path, report);
    apply_environment(document, environment, report, own_stores);
  }
  // Look for keys such as `password_file` only in the sections that can have secrets. Elsewhere a
  // user's own key might have such a name.
  std::vector<std::string> sections = {"ctl", "restapi.authentication"};
  for (auto& name : store_sections(document)) sections.push_back(std::move(name));
  if (purpose == Purpose::node) {
    sections.emplace_back("restapi");
    sections.emplace_back("backup");
    sections.emplace_back("postgresql.authentication");
  }
  sections.insert(sections.end(), own_stores.begin(), own_stores.end());
  SecretFiles secrets(environment, report);
  for (const auto& path : sections) {
    auto* section = const_cast<json::Value*>(document.find_path(path));
    if (section != nullptr) secrets.resolve(*section, path);
  }
  return document;
}

}  // namespace spilo::config
