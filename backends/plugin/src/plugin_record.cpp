#include "plugin_record.hpp"

#include <fmt/format.h>

#include <utility>

namespace spilo::plugin {
namespace {

using namespace std::chrono_literals;

constexpr Duration call_patience = 2s;
constexpr Duration wait_limit = 5s;
constexpr Duration poll_period = 250ms;

const char* or_null(const std::string& version) {
  return version.empty() ? nullptr : version.c_str();
}

}  // namespace

std::shared_ptr<const Driver> driver_of(const config::AddedStore& store,
                                        const json::Value& settings) {
  auto driver = std::make_shared<Driver>();
  driver->name = store.name;
  driver->functions = *store.plugin;
  for (const auto& [name, value] : json::members_of(&settings)) {
    if (value.is_null()) continue;
    const bool is_nested = value.is_array() || value.is_object();
    driver->settings.emplace_back(name, is_nested ? json::dump(value) : value.scalar_text());
  }
  return driver;
}

std::string record_name(const std::string& name_space, const std::string& scope) {
  return name_space.empty() ? scope : name_space + "/" + scope;
}

PluginRecord::PluginRecord(const boost::asio::any_io_executor& executor,
                           Clock& clock,
                           const std::shared_ptr<const Driver>& driver,
                           std::string name)
    : clock_(clock),
      driver_(driver),
      name_(std::move(name)),
      renewals_(executor, clock, driver, call_patience),
      others_(executor, clock, driver, call_patience),
      waits_(executor, clock, driver, wait_limit) {}

Lane& PluginRecord::lane_for(Purpose purpose) {
  if (purpose == Purpose::renewal) return renewals_;
  return purpose == Purpose::watch ? waits_ : others_;
}

Error PluginRecord::error_of(const Answer& answer, Access access) const {
  auto code = access == Access::write ? errc::ambiguous : errc::unavailable;
  if (answer.result == SPILO_STORE_UNAVAILABLE) code = errc::unavailable;
  if (answer.result == SPILO_STORE_DENIED) code = errc::denied;
  if (answer.result == SPILO_STORE_INVALID) code = errc::invalid_argument;
  if (answer.result == SPILO_STORE_CONFLICT && access == Access::write) code = errc::conflict;

  auto text = answer.error.substr(0, answer.error.find_last_not_of(" \n") + 1);
  if (text.empty() && answer.result == SPILO_STORE_OK)
    text = "the plug-in has not called set_version";
  if (text.empty()) text = fmt::format("the plug-in has returned {}", answer.result);
  return Error(code, fmt::format("{}: {}", driver_->name, text));
}

Async<Answer> PluginRecord::ask(Call call, Access access, Purpose purpose, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto& lane = lane_for(purpose);
  const auto job = co_await lane.start(std::move(call), deadline, deadline);
  if (!job) co_return job.error();

  auto answer = co_await lane.finish(*job, deadline);
  // An abandoned write can still land, but only on the version that it expects.
  if (!answer && access == Access::write) co_return Error(errc::ambiguous, answer.error().detail());
  co_return answer;
}

Async<Stored> PluginRecord::get(Purpose purpose, TimePoint deadline) {
  return get_other(name_, purpose, deadline);
}

Async<Stored> PluginRecord::get_other(std::string name, Purpose purpose, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Call call = [name](const auto& plugin, auto* results, void* handle) {
    return plugin.get(results, handle, name.c_str());
  };
  auto answer = co_await ask(std::move(call), Access::read, purpose, deadline);
  if (!answer) co_return answer.error();

  Stored out;
  if (answer->result == SPILO_STORE_NOT_FOUND) co_return out;
  if (answer->result != SPILO_STORE_OK || answer->version.empty())
    co_return error_of(*answer, Access::read);
  out.data = std::move(answer->data);
  out.version = std::move(answer->version);
  co_return out;
}

Async<std::string> PluginRecord::put(std::string data,
                                     std::string expected,
                                     Purpose purpose,
                                     TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Call call = [name = name_, data = std::move(data), expected](
                  const auto& plugin, auto* results, void* handle) {
    return plugin.put(results, handle, name.c_str(), data.c_str(), data.size(), or_null(expected));
  };
  auto answer = co_await ask(std::move(call), Access::write, purpose, deadline);
  if (!answer) co_return answer.error();
  if (answer->result != SPILO_STORE_OK || answer->version.empty())
    co_return error_of(*answer, Access::write);
  co_return std::move(answer->version);
}

Async<void> PluginRecord::remove(std::string expected, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Call call = [name = name_, expected](const auto& plugin, auto* results, void* handle) {
    return plugin.remove(results, handle, name.c_str(), expected.c_str());
  };
  const auto answer = co_await ask(std::move(call), Access::write, Purpose::other, deadline);
  if (!answer) co_return answer.error();
  if (answer->result != SPILO_STORE_OK) co_return error_of(*answer, Access::write);
  co_return Result<void>();
}

Async<void> PluginRecord::discard(TimePoint deadline) {
  // An abandoned write can land between the two calls.
  for (int attempts = 1;; ++attempts) {
    const auto stored = co_await get(Purpose::other, deadline);
    if (!stored) co_return stored.error();
    if (stored->version.empty()) co_return Result<void>();
    const auto removed = co_await remove(stored->version, deadline);
    if (removed || !removed.error().is(errc::conflict) || attempts == 3) co_return removed;
  }
}

Async<std::vector<std::string>> PluginRecord::list(std::string prefix, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Call call = [prefix](const auto& plugin, auto* results, void* handle) {
    return plugin.list(results, handle, prefix.c_str());
  };
  auto answer = co_await ask(std::move(call), Access::read, Purpose::other, deadline);
  if (!answer) co_return answer.error();
  if (answer->result != SPILO_STORE_OK) co_return error_of(*answer, Access::read);
  co_return std::move(answer->names);
}

Async<void> PluginRecord::wait(std::string version, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  if (driver_->functions.wait == nullptr) {
    const bool waited = co_await sleep_until(clock_, std::min(deadline, waiting_until_));
    if (!waited) co_return Error(errc::cancelled, driver_->name + ": waiting for a change");
    if (clock_.now() < waiting_until_)
      co_return Error(errc::timed_out, driver_->name + ": no change");
    waiting_until_ = clock_.now() + poll_period;
    co_return Result<void>();
  }

  // A call that is under way names this version or an older one, so it misses no change.
  if (!waiting_) {
    Call call = [name = name_, version](const auto& plugin, auto* results, void* handle) {
      return plugin.wait(results, handle, name.c_str(), or_null(version));
    };
    const auto limit = clock_.now() + wait_limit;
    const auto job = co_await waits_.start(std::move(call), std::min(deadline, limit), limit);
    if (!job && clock_.now() >= deadline) co_return Error(errc::timed_out, job.error().detail());
    if (!job) co_return job.error();
    waiting_ = *job;
    waiting_until_ = limit + 1s;
  }
  const auto answer = co_await waits_.finish(waiting_, std::min(deadline, waiting_until_));
  if (!answer && clock_.now() < waiting_until_) co_return answer.error();

  waiting_ = nullptr;
  if (answer && answer->result != SPILO_STORE_OK) co_return error_of(*answer, Access::read);
  co_return Result<void>();
}

}  // namespace spilo::plugin
