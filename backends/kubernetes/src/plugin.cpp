#include "plugin.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <cstring>
#include <vector>

#include "model/codec.hpp"
#include "os/account.hpp"
#include "os/file_descriptor.hpp"
#include "os/forks.hpp"
#include "os/spawn.hpp"
#include "runtime/with_deadline.hpp"
#include "spilo/core/json.hpp"

namespace spilo::kubernetes {
namespace {

constexpr std::size_t plugin_output_max = 1 << 20;

Result<pid_t> start_plugin(const CredentialPlugin& plugin, int output) {
  std::vector<std::string> variables;
  for (const auto& [name, value] : plugin.environment) variables.push_back(name + "=" + value);
  for (const auto& one : inheritable_variables())
    if (!plugin.environment.contains(one.substr(0, one.find('=')))) variables.push_back(one);

  const auto [pid, failure] = spawn({.argv = plugin.command,
                                     .environment = std::move(variables),
                                     .descriptors = {output, STDERR_FILENO}});
  if (failure == 0) return pid;
  return Error(errc::denied,
               fmt::format("can't be started: {}{}{}",
                           std::strerror(failure),
                           plugin.install_hint.empty() ? "" : "; ",
                           plugin.install_hint));
}

Async<std::string> read_to_end(FileDescriptor from) {
  namespace asio = boost::asio;
  const auto executor = co_await asio::this_coro::executor;
  asio::posix::stream_descriptor stream(executor, from.release());
  std::string text;
  std::array<char, 4096> piece{};
  while (text.size() < plugin_output_max) {
    const auto got =
        co_await stream.async_read_some(asio::buffer(piece), asio::as_tuple(asio::use_awaitable));
    if (std::get<0>(got) == asio::error::eof) break;
    if (std::get<0>(got)) co_return Error(errc::cancelled);
    text.append(piece.data(), std::get<1>(got));
  }
  co_return text;
}

// The output can contain a secret, so no error shows it.
Result<PluginAnswer> parse_plugin_answer(const std::string& text) {
  PluginAnswer out;
  const auto document = json::parse(text);
  if (const auto* status = document ? document->find("status") : nullptr) {
    out.token = status->get_string("token");
    out.cert_data = status->get_string("clientCertificateData");
    out.key_data = status->get_string("clientKeyData");
    out.expires = codec::parse_wall_time(status->get_string("expirationTimestamp"));
  }
  if (out.token.empty() && out.cert_data.empty())
    return Error(errc::denied, "has printed no credentials; run it by hand to see why");
  return out;
}

}  // namespace

Async<PluginAnswer> run_plugin(Clock& clock, const CredentialPlugin& plugin, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto what = "the kubeconfig's program " + plugin.command.front();
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0)
    co_return Error(errc::unavailable, fmt::format("{}: {}", what, std::strerror(errno)));
  FileDescriptor from_plugin(ends[0]);
  const auto pid = start_plugin(plugin, withhold(ends[1]));
  ::close(ends[1]);
  if (!pid) co_return pid.error().in(what);
  auto reading = read_to_end(std::move(from_plugin));
  const auto output = co_await with_deadline(clock, deadline, std::move(reading));
  // The output decides, not the exit status. So this need not wait for a program that lingers.
  if (::waitpid(*pid, nullptr, WNOHANG) == 0) {
    ::kill(*pid, SIGKILL);
    ::waitpid(*pid, nullptr, 0);
  }
  if (!output && output.error().is(errc::timed_out))
    co_return Error(
        errc::unavailable,
        what +
            ": has not answered before the deadline. If it waits for a login, first log in with "
            "`kubectl version`, so that the program stores the credentials");
  if (!output) co_return output.error().in(what);
  auto answer = parse_plugin_answer(*output);
  if (!answer) co_return answer.error().in(what);
  co_return answer;
}

}  // namespace spilo::kubernetes
