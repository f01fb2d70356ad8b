// Preloaded into the agent's programs if the container's user has no entry in /etc/passwd. initdb
// and pg_upgrade look up the user's name and fail if there is none, although they do not need it.
#include <dlfcn.h>
#include <pwd.h>
#include <unistd.h>

#include <cstring>

namespace {

passwd* as_postgres(uid_t user) {
  static char name[] = "postgres", none[] = "", home[] = "/home/postgres", shell[] = "/bin/sh";
  static passwd made{};
  made.pw_name = name;
  made.pw_passwd = made.pw_gecos = none;
  made.pw_uid = user;
  made.pw_gid = ::getgid();
  made.pw_dir = home;
  made.pw_shell = shell;
  return &made;
}

}  // namespace

extern "C" passwd* getpwuid(uid_t user) {
  using Function = passwd* (*)(uid_t);
  static const auto system = reinterpret_cast<Function>(::dlsym(RTLD_NEXT, "getpwuid"));
  if (passwd* known = system == nullptr ? nullptr : system(user)) return known;
  return as_postgres(user);
}

// In a restore, pgBackRest gives files to the owner of the data directory, which it knows by name.
extern "C" passwd* getpwnam(const char* name) {
  using Function = passwd* (*)(const char*);
  static const auto system = reinterpret_cast<Function>(::dlsym(RTLD_NEXT, "getpwnam"));
  if (std::strcmp(name, "postgres") == 0) return as_postgres(::geteuid());
  return system == nullptr ? nullptr : system(name);
}
