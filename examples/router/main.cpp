// spilo-router: one address for a cluster. libspilo/manual/router.md tells how to use it, and
// README.md how it works.
#include <malloc.h>
#include <sys/resource.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <csignal>
#include <filesystem>

#include "config/added_store.hpp"
#include "front/environment.hpp"
#include "pooler/pgbouncer.hpp"
#include "spilo/version.hpp"
#include "system.hpp"
#include "watchdog.hpp"
#include "worker.hpp"

namespace {

struct Arguments {
  std::string file, url, scope;
  bool validate = false;
  std::vector<std::string> command;  // that has started this process
};

std::optional<spilo::Client> open_client(const Arguments& arguments,
                                         const router::Settings& settings) {
  if (!settings.account.has_store) {
    if (!arguments.url.empty()) router::fail("use either --dcs-url or router.nodes");
    return std::nullopt;
  }
  // With an empty file, the variables of a node name the store.
  const auto client =
      arguments.url.empty()
          ? spilo::Client::from_file(arguments.file.empty() ? "/dev/null" : arguments.file,
                                     arguments.scope)
          : spilo::Client::from_url(arguments.url, arguments.scope);
  if (!client) router::fail("{}", client.error().message);
  return *client;
}

// A client calls its plug-in only when it first reads the store.
void validate_plugin(const Arguments& arguments) {
  namespace config = spilo::config;
  config::StoreOptions store;
  if (const auto parsed = config::parse_store_url(arguments.url); !arguments.url.empty() && parsed)
    store = *parsed;
  else if (auto loaded = config::load_ctl({arguments.file.empty() ? "/dev/null" : arguments.file},
                                          spilo::front::environment());
           loaded.config)
    store = loaded.config->store;

  for (const auto& problem : config::plugin_problems(store)) {
    if (problem.severity == config::Problem::Severity::error) router::fail("{}", to_text(problem));
    fmt::print(stderr, "spilo-router: {}\n", to_text(problem));
  }
}

void prepare_process() {
  if (::geteuid() == 0) router::fail("the router does not run as root; start it as another user");
  std::signal(SIGPIPE, SIG_IGN);
  ::mallopt(M_ARENA_MAX, 1);  // a heap for each thread would only cost memory
  // The copies of a long statement then reuse their pages. New pages cost more than the relaying.
  ::mallopt(M_MMAP_THRESHOLD, 4 << 20);
  ::mallopt(M_TRIM_THRESHOLD, 8 << 20);

  // Each connection needs a descriptor. PgBouncer inherits this limit.
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0) {
    files.rlim_cur = files.rlim_max;
    ::setrlimit(RLIMIT_NOFILE, &files);
  }
}

int run(const Arguments& arguments) {
  if (!arguments.scope.empty()) ::setenv("SPILO_SCOPE", arguments.scope.c_str(), 1);
  auto settings = router::load_settings(arguments.file);
  const auto client = open_client(arguments, settings);
  if (arguments.validate) {
    if (client) validate_plugin(arguments);
    // This call refuses a PgBouncer that is too old.
    if (settings.place.ports.contains(router::Service::write)) router::version_of(settings.binary);
    return 0;
  }
  prepare_process();

  const auto reload = [&] {
    auto next = router::load_settings(arguments.file);
    if (next.place != settings.place)
      router::fail("a change of addresses, ports or run_dir needs a restart");
    if (next.account.has_store != settings.account.has_store)
      router::fail("a change between a store and router.nodes needs a restart");
    settings = std::move(next);
  };
  const auto work = [&](const router::Listeners& listeners) {
    router::run_worker(
        client, {arguments.file, arguments.url, arguments.scope}, settings, listeners, reload);
  };
  return router::run_watched(settings, arguments.command, work, reload);
}

}  // namespace

int main(int argc, char** argv) try {
  Arguments arguments{.command = {argv, argv + argc}};
  // After an update, the link no longer shows the path.
  if (std::error_code ignored; !arguments.command.at(0).starts_with('/'))
    arguments.command[0] = std::filesystem::read_symlink("/proc/self/exe", ignored);
  CLI::App app(
      "Gives a PostgreSQL cluster one address. Moves each session to the new primary in a\n"
      "switchover or a restart. SIGHUP reloads the settings, and SIGUSR2 the binary.\n"
      "After SIGUSR1, the clients stay connected for the next router.",
      "spilo-router");
  app.add_option(
      "file", arguments.file, "A node's YAML file, or one with the store and the sections below");
  auto* scope =
      app.add_option("--scope", arguments.scope, "The name of the cluster")->envname("SPILO_SCOPE");
  app.add_option("-d,--dcs-url", arguments.url, "The store, such as etcd3://10.0.0.1:2379")
      ->needs(scope);
  app.add_flag("--validate-config", arguments.validate, "Check the settings, and exit");
  app.set_version_flag("--version", "spilo-router " SPILO_VERSION);
  app.footer(router::describe_settings());

  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : 2;
  }
  return run(arguments);
} catch (const std::exception& error) {
  fmt::print(stderr, "spilo-router: {}\n", error.what());
  return 1;
}
