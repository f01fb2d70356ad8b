#include "plugin_handle.hpp"

#include <fmt/format.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <cerrno>
#include <cstring>
#include <utility>

#include "config/added_store.hpp"
#include "config/store_settings.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "store_check.hpp"

namespace spilo::check {
namespace {

plugin::Answer no_answer(std::string cause) {
  plugin::Answer out;
  out.error = std::move(cause);
  return out;
}

int call_plugin(const PluginCall& call,
                const spilo_store_plugin& functions,
                spilo_store_call* results,
                void* handle) {
  const char* name = call.name.c_str();
  const char* version = call.version.empty() ? nullptr : call.version.c_str();
  switch (call.function) {
    case PluginCall::get:
      return functions.get(results, handle, name);
    case PluginCall::put:
      return functions.put(results, handle, name, call.data.c_str(), call.data.size(), version);
    case PluginCall::remove:
      return functions.remove(results, handle, name, version);
    case PluginCall::list:
      return functions.list(results, handle, name);
    case PluginCall::wait:
      return functions.wait(results, handle, name, version);
  }
  return SPILO_STORE_UNKNOWN;
}

class LocalHandle final : public PluginHandle {
 public:
  explicit LocalHandle(std::shared_ptr<const plugin::Driver> driver)
      : clock_(io_.get_executor()), lane_(io_.get_executor(), clock_, std::move(driver), grace) {}

  plugin::Answer ask(const PluginCall& call) override {
    plugin::Answer out;
    boost::asio::co_spawn(
        io_, answer_to(call), [&](const std::exception_ptr& thrown, Result<plugin::Answer> answer) {
          if (thrown) std::rethrow_exception(thrown);
          out = answer ? std::move(*answer) : no_answer(answer.error().detail());
        });
    io_.restart();
    io_.run();
    return out;
  }

 private:
  static constexpr std::chrono::seconds grace{10};  // after the call's time limit

  Async<plugin::Answer> answer_to(PluginCall call) {
    const auto limit = clock_.now() + call.limit;
    plugin::Call function = std::bind_front(call_plugin, std::move(call));
    const auto job = co_await lane_.start(std::move(function), limit + grace, limit);
    if (!job) co_return job.error();
    co_return co_await lane_.finish(*job, limit + grace);
  }

  boost::asio::io_context io_{1};
  SystemClock clock_;
  plugin::Lane lane_;
};

// The two processes exchange lists of texts. Both run the same binary.
using Texts = std::vector<std::string>;

bool send_texts(int socket, const Texts& texts) {
  std::string bytes;
  const auto add = [&](std::size_t number) {
    bytes.append(reinterpret_cast<const char*>(&number), sizeof number);
  };
  add(texts.size());
  for (const auto& text : texts) {
    add(text.size());
    bytes += text;
  }

  for (std::size_t done = 0; done < bytes.size();) {
    const auto sent = ::send(socket, bytes.data() + done, bytes.size() - done, MSG_NOSIGNAL);
    if (sent < 0 && errno != EINTR) return false;
    if (sent > 0) done += static_cast<std::size_t>(sent);
  }
  return true;
}

// Empty if the other process has ended.
Texts receive_texts(int socket) {
  const auto receive = [&](void* place, std::size_t size) {
    for (std::size_t done = 0; done < size;) {
      const auto got = ::recv(socket, static_cast<char*>(place) + done, size - done, 0);
      if (got == 0 || (got < 0 && errno != EINTR)) return false;
      if (got > 0) done += static_cast<std::size_t>(got);
    }
    return true;
  };
  std::size_t size = 0;
  if (!receive(&size, sizeof size)) return {};

  Texts out(size);
  for (auto& text : out) {
    if (!receive(&size, sizeof size)) return {};
    text.resize(size);
    if (!receive(text.data(), size)) return {};
  }
  return out;
}

class PeerHandle final : public PluginHandle {
 public:
  explicit PeerHandle(const plugin::Driver& driver) {
    if (const int error = start(); error != 0) {
      problem_ = fmt::format("a second process can't be started: {}", std::strerror(error));
      return;
    }

    // The settings can contain secrets, so they are not arguments.
    Texts settings{driver.name};
    for (const auto& [name, value] : driver.settings)
      settings.insert(settings.end(), {name, value});
    send_texts(socket_, settings);
  }
  ~PeerHandle() override {
    if (socket_ >= 0) ::close(socket_);
    while (process_ > 0 && ::waitpid(process_, nullptr, 0) < 0 && errno == EINTR) {
    }
  }
  PeerHandle(const PeerHandle&) = delete;
  PeerHandle& operator=(const PeerHandle&) = delete;

  plugin::Answer ask(const PluginCall& call) override {
    const Texts request{std::to_string(static_cast<int>(call.function)),
                        call.name,
                        call.version,
                        call.data,
                        std::to_string(call.limit.count())};
    const auto got = send_texts(socket_, request) ? receive_texts(socket_) : Texts();
    if (got.empty()) return no_answer(problem_);
    return {std::stoi(got[0]), got[1], got[2], Texts(got.begin() + 4, got.end()), got[3]};
  }

 private:
  // Returns 0 or an errno. The socket becomes the standard input of the process.
  int start() {
    int ends[2];
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return errno;
    socket_ = ends[0];

    std::string name = "spiloctl";
    std::string argument(peer_argument);
    char* const arguments[] = {name.data(), argument.data(), nullptr};
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    ::posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO);
    const int error =
        ::posix_spawn(&process_, "/proc/self/exe", &actions, nullptr, arguments, environ);
    ::posix_spawn_file_actions_destroy(&actions);
    ::close(ends[1]);
    return error;
  }

  int socket_ = -1;
  pid_t process_ = 0;
  std::string problem_ = "the second process has ended; does the plug-in crash?";
};

}  // namespace

std::unique_ptr<PluginHandle> handle_in_this_process(std::shared_ptr<const plugin::Driver> driver) {
  return std::make_unique<LocalHandle>(std::move(driver));
}

std::unique_ptr<PluginHandle> handle_in_new_process(const plugin::Driver& driver) {
  return std::make_unique<PeerHandle>(driver);
}

void run_as_peer() {
  const auto settings = receive_texts(STDIN_FILENO);
  if (settings.empty()) ::_exit(2);
  if (const auto loaded = config::load_plugin(settings[0]); !loaded) {
    fmt::print(stderr, "{}\n", loaded.error().detail());
    ::_exit(1);
  }
  auto driver = std::make_shared<plugin::Driver>();
  driver->name = settings[0];
  driver->functions = *config::store_named(driver->name)->added->plugin;
  for (std::size_t i = 1; i + 1 < settings.size(); i += 2)
    driver->settings.emplace_back(settings[i], settings[i + 1]);

  auto handle = handle_in_this_process(std::move(driver));
  for (Texts got; !(got = receive_texts(STDIN_FILENO)).empty();) {
    const auto answer = handle->ask({static_cast<PluginCall::Function>(std::stoi(got[0])),
                                     got[1],
                                     got[2],
                                     got[3],
                                     std::chrono::milliseconds(std::stoi(got[4]))});
    Texts reply{std::to_string(answer.result), answer.data, answer.version, answer.error};
    reply.insert(reply.end(), answer.names.begin(), answer.names.end());
    send_texts(STDIN_FILENO, reply);
  }
  handle.reset();
  ::_exit(0);  // the plug-in's exit handlers could wait for a call that hangs
}

}  // namespace spilo::check
