#include "create/initdb_defaults.hpp"

#include <langinfo.h>

#include <algorithm>
#include <clocale>
#include <string_view>

#include "model/spelling.hpp"

namespace spilo::pg {
namespace {

// Returns the value that initdb uses. Null: the option is not given.
const std::string* initdb_value(const CommandOptions& given, std::string_view name) {
  const std::string* last = nullptr;
  for (const auto& option : given)
    if (option.first == name) last = &option.second;
  return last;
}

// An empty name stands for the locale of the environment.
bool is_utf8_locale(const char* name) {
  const locale_t locale = ::newlocale(LC_CTYPE_MASK, name, nullptr);
  if (locale == nullptr) return false;
  const bool utf8 = std::string_view(::nl_langinfo_l(CODESET, locale)) == "UTF-8";
  ::freelocale(locale);
  return utf8;
}

void add_encoding_and_locale(const CommandOptions& given, CommandOptions& out) {
  const auto* encoding = initdb_value(given, "encoding");
  const auto* locale = initdb_value(given, "lc-ctype");
  if (locale == nullptr) locale = initdb_value(given, "locale");
  // Each other locale has an encoding of its own, and initdb refuses a different one.
  const bool takes_any = locale == nullptr || *locale == "C" || *locale == "POSIX";
  if (encoding == nullptr && takes_any) out.emplace_back("encoding", "UTF8");

  const bool chosen = locale != nullptr || initdb_value(given, "no-locale") ||
                      initdb_value(given, "locale-provider");
  const auto name = encoding != nullptr ? lower_case(*encoding) : "utf8";
  if (chosen || (name != "utf8" && name != "utf-8") || is_utf8_locale("")) return;
  // In the locale C, upper() and ILIKE know only the letters of ASCII.
  out.emplace_back("locale", is_utf8_locale("C.UTF-8") ? "C.UTF-8" : "C");
}

}  // namespace

CommandOptions initdb_options(const PgOptions& options, int major) {
  const auto& given = options.initdb;
  // The configured options can override these methods, also for local or TCP connections alone.
  // initdb refuses two methods with a password if the superuser has none.
  CommandOptions out{{"auth", "scram-sha-256"}};
  if (options.superuser.password.empty()) out.emplace_back("auth-local", "peer");

  add_encoding_and_locale(given, out);
  if (!initdb_value(given, "no-data-checksums") && !initdb_value(given, "data-checksums"))
    out.emplace_back("data-checksums", "");

  for (const auto& option : given)
    if (option.first != "no-data-checksums" || major >= 18) out.push_back(option);
  return out;
}

bool initdb_has_auth(const PgOptions& options) {
  return std::ranges::any_of(options.initdb,
                             [](const auto& option) { return option.first.starts_with("auth"); });
}

}  // namespace spilo::pg
