#include "leaderless.hpp"

#include <condition_variable>
#include <mutex>
#include <thread>

#include "control/base/cluster.hpp"
#include "control/base/silent_caller.hpp"
#include "front/environment.hpp"
#include "model/leaderless.hpp"
#include "system.hpp"

namespace router {
namespace {

namespace control = spilo::control;

constexpr Duration between_store_reads{50};
constexpr Duration after_failed_store_read = std::chrono::seconds(1);
constexpr Duration store_answers_within = std::chrono::seconds(2);

// The same settings as those of spilo::Client::from_file() and from_url().
control::Settings settings_of(const StoreSource& source) {
  if (!source.url.empty()) return control::read_settings({.store_url = source.url}, {});
  return control::read_settings({.file = source.file.empty() ? "/dev/null" : source.file},
                                spilo::front::environment());
}

}  // namespace

std::optional<proxy::Leaderless> leaderless_in(const spilo::json::Value* value, Time asked) {
  const auto needed = value != nullptr ? value->get_int("needed") : std::nullopt;
  if (!needed) return std::nullopt;
  proxy::Leaderless basis{.asked = asked};
  if (const auto* voters = value->find("voters"); voters != nullptr && voters->is_array())
    for (const auto& voter : *voters->as_array())
      basis.voters.insert(
          {voter.get_string("host"), static_cast<int>(voter.get_int("port").value_or(0))});
  if (*needed < 0 || *needed > std::ssize(basis.voters)) return std::nullopt;
  basis.needed = static_cast<int>(*needed);
  return basis;
}

struct LeaderlessWatch::Shared {
  StoreSource source;
  std::function<void()> on_answer;
  std::condition_variable changed;
  std::mutex mutex;  // for the members below
  bool is_wanted = false, runs = false;
  std::optional<proxy::Leaderless> last;
};

LeaderlessWatch::LeaderlessWatch(StoreSource source, std::function<void()> on_answer)
    : shared_(std::make_shared<Shared>()) {
  shared_->source = std::move(source);
  shared_->on_answer = std::move(on_answer);
}

void LeaderlessWatch::set_wanted(bool is_wanted) {
  const std::lock_guard lock(shared_->mutex);
  if (std::exchange(shared_->is_wanted, is_wanted) != is_wanted) shared_->changed.notify_one();
  // The destructor can't wait for the thread, because a DNS lookup can't be interrupted.
  if (is_wanted && !std::exchange(shared_->runs, true))
    std::thread([shared = shared_] { run(*shared); }).detach();
}

std::optional<proxy::Leaderless> LeaderlessWatch::last() const {
  const std::lock_guard lock(shared_->mutex);
  return shared_->last;
}

void LeaderlessWatch::run(Shared& shared) {
  control::SilentCaller caller;
  std::optional<control::Cluster> cluster;
  Complaint about_store;
  for (;;) {
    const auto asked = clock_now();
    auto pause = between_store_reads;
    std::optional<proxy::Leaderless> basis;
    try {
      if (!cluster) cluster.emplace(caller, settings_of(shared.source), shared.source.scope);
      const auto read = caller.wait(cluster->read(caller.in(store_answers_within)));
      const auto value = spilo::leaderless_json(cluster->require(read).view);
      basis = leaderless_in(&value, asked);
    } catch (const control::Stop& stop) {
      about_store.raise("fresh reads without a leader need the store: " + stop.message());
      pause = after_failed_store_read;
    } catch (const std::exception& error) {
      about_store.raise(error.what());
      pause = after_failed_store_read;
    }

    std::unique_lock lock(shared.mutex);
    if (shared.is_wanted && std::exchange(shared.last, basis) != basis) shared.on_answer();
    shared.changed.wait_until(lock, asked + pause, [&] { return !shared.is_wanted; });
    if (!(shared.runs = shared.is_wanted)) return;
  }
}

}  // namespace router
