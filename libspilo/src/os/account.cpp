#include "account.hpp"

#include <fmt/format.h>
#include <grp.h>
#include <linux/capability.h>
#include <pwd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>
#include <string_view>
#include <utility>

namespace spilo {
namespace {

thread_local std::optional<Account> account_of_thread;

std::vector<gid_t> groups_of(const passwd& entry) {
  std::vector<gid_t> groups(64);
  int count = static_cast<int>(groups.size());
  while (::getgrouplist(entry.pw_name, entry.pw_gid, groups.data(), &count) < 0)
    groups.resize(static_cast<std::size_t>(count));
  groups.resize(static_cast<std::size_t>(count));
  return groups;
}

// The functions of the C library would change all threads, so these are plain system calls.
//
// The saved user ID stays 0, and exec() replaces it. Until then it keeps the user from tracing this
// thread, which shares its memory with root.
bool change_ids_of_thread(const passwd& entry) {
  const auto groups = groups_of(entry);
  __user_cap_header_struct header{.version = _LINUX_CAPABILITY_VERSION_3, .pid = 0};
  const __user_cap_data_struct no_capabilities[_LINUX_CAPABILITY_U32S_3] = {};
  return ::syscall(SYS_setgroups, groups.size(), groups.data()) == 0 &&
         ::syscall(SYS_setresgid, entry.pw_gid, entry.pw_gid, entry.pw_gid) == 0 &&
         ::syscall(SYS_setresuid, entry.pw_uid, entry.pw_uid, uid_t{0}) == 0 &&
         ::syscall(SYS_capset, &header, no_capabilities) == 0;
}

bool is_kept(std::string_view variable, const Account& account) {
  const auto name = variable.substr(0, variable.find('='));
  const auto has_name = [&](std::string_view own) { return own.substr(0, own.find('=')) == name; };
  const auto matches = [&](std::string_view kept) {
    return kept.ends_with('*') ? name.starts_with(kept.substr(0, kept.size() - 1)) : name == kept;
  };
  return std::ranges::none_of(account.own, has_name) && std::ranges::any_of(account.kept, matches);
}

}  // namespace

Result<void> assume_account(const std::string& user, std::vector<std::string> keep) {
  passwd entry{};
  passwd* found = nullptr;
  std::vector<char> texts(std::size_t{64} * 1024);
  const int failure = ::getpwnam_r(user.c_str(), &entry, texts.data(), texts.size(), &found);
  if (failure != 0 && failure != ENOENT)
    return Error(errc::unavailable,
                 fmt::format("the user `{}` can't be looked up: {}", user, std::strerror(failure)));
  if (found == nullptr || entry.pw_uid == 0)
    return Error(errc::invalid_argument,
                 fmt::format("the user `{}` {}; name the user that owns the data directory",
                             user,
                             found == nullptr ? "does not exist" : "can't run PostgreSQL"));

  if (entry.pw_uid == ::geteuid()) return {};
  if (::geteuid() != 0)
    return Error(errc::denied,
                 fmt::format("only root can act as the user `{}`; start this program as that user "
                             "or as root",
                             user));
  if (!change_ids_of_thread(entry))
    return Error(errc::denied,
                 fmt::format("this process can't act as the user `{}`: {}. Give it CAP_SETUID and "
                             "CAP_SETGID, or start it as that user",
                             user,
                             std::strerror(errno)));

  // Root's other variables can be secrets, or name files that this user can't open.
  keep.insert(keep.end(), {"PATH", "LD_LIBRARY_PATH", "TZ", "LANG", "LANGUAGE", "LC_*", "PG*"});
  account_of_thread = Account{.home = entry.pw_dir,
                              .own = {fmt::format("HOME={}", entry.pw_dir),
                                      fmt::format("USER={}", entry.pw_name),
                                      fmt::format("LOGNAME={}", entry.pw_name),
                                      fmt::format("SHELL={}", entry.pw_shell)},
                              .kept = std::move(keep)};
  return {};
}

const Account* assumed_account() noexcept {
  return account_of_thread ? &*account_of_thread : nullptr;
}

std::vector<std::string> inheritable_variables() {
  const auto* account = assumed_account();
  auto out = account != nullptr ? account->own : std::vector<std::string>();
  for (char** entry = environ; entry != nullptr && *entry != nullptr; ++entry)
    if (account == nullptr || is_kept(*entry, *account)) out.emplace_back(*entry);
  return out;
}

}  // namespace spilo
