#include "control/base/command_record.hpp"

#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>

#include <boost/asio/this_coro.hpp>
#include <cstdlib>
#include <random>

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

std::string user_of_process() {
  if (const char* person = std::getenv("SUDO_USER"); person != nullptr && *person != '\0')
    return person;
  passwd account{};
  passwd* found = nullptr;
  char buffer[4096];
  ::getpwuid_r(::geteuid(), &account, buffer, sizeof buffer, &found);
  return found != nullptr ? found->pw_name : fmt::format("uid {}", ::geteuid());
}

}  // namespace

CommandRecord::CommandRecord(Caller& caller, std::string text, std::string reason)
    : caller_(caller),
      entry_{.kind = "command", .what = std::move(text), .reason = std::move(reason)} {
  caller_.record = this;
}

void CommandRecord::add_word(const std::string& word) {
  if (!has_changed_) entry_.what += " " + word;
}

std::unique_ptr<dcs::Store> CommandRecord::tap(std::shared_ptr<dcs::Store> store) {
  if (!has_changed_) store_ = store;
  auto tap = std::make_unique<events::Tap>(std::move(store));
  tap->on_config_write = [&caller = caller_](events::ConfigWrite write) {
    if (caller.record != nullptr) caller.record->config_writes_.push_back(std::move(write));
  };
  return tap;
}

void CommandRecord::note_change() {
  if (std::exchange(has_changed_, true)) return;
  char host[256] = {};
  ::gethostname(host, sizeof host - 1);
  entry_.time = caller_.clock().wall_now();
  entry_.user = user_of_process();
  entry_.address = host;
  entry_.id = fmt::format("{:08x}", std::random_device()());
  entry_ = events::tidy(std::move(entry_));
  if (store_) beginning_ = caller_.start(write_later());
}

std::string CommandRecord::header(bool has_store) const {
  auto entry = entry_;
  if (!has_store) entry.id.clear();
  return json::dump(events::entry_json(entry));
}

// A long command shows while it runs, and also if it is killed. A change of the leader is usually
// complete by then.
Async<void> CommandRecord::write_later() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto& clock = caller_.clock();
  const bool waited = co_await sleep_until(clock, clock.now() + 1500ms);
  if (!waited) co_return Error(errc::cancelled);
  co_return co_await write(clock.now() + 5s);
}

Async<void> CommandRecord::write(TimePoint deadline) {
  const auto change = [this](events::List& list) {
    list.add(entry_);
    for (const auto& one : config_writes_) list.claim(one, entry_);
  };
  return events::update(*store_, caller_.clock(), change, deadline);
}

void CommandRecord::finish(Exit code) try {
  beginning_.reset();
  const auto deadline = caller_.in(2s);
  if (!has_changed_ || !store_ || caller_.is_cancelled() || deadline <= caller_.clock().now())
    return;

  entry_.outcome = code == Exit::done           ? "done"
                   : code == Exit::unknown      ? "unknown"
                   : caller_.may_have_changed() ? "failed"
                                                : "refused";
  // With --compat a refused command has the code 0.
  if (code == Exit::done && caller_.compat() && !caller_.may_have_changed())
    entry_.outcome = "refused";
  const auto written = caller_.wait(write(deadline));
  if (written.has_error() && !written.error().is(errc::not_found) && code == Exit::done &&
      !caller_.compat())
    caller_.note("The list of events may lack this command: " + written.error().text());
} catch (const Cancelled&) {
  return;  // the command itself is complete
}

void Caller::count_change() {
  ++changes_;
  if (record != nullptr) record->note_change();
}

}  // namespace spilo::control
