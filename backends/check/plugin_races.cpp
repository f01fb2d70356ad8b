// Checks a plug-in with calls that overlap.
#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <map>

#include "plugin_bench.hpp"

namespace spilo::check {
namespace {

// A fast store has narrow gaps between the steps of a call, so it gets more rounds.
class Rounds {
 public:
  bool go_on(int done) const { return done < 20 || std::chrono::steady_clock::now() < end_; }

 private:
  std::chrono::steady_clock::time_point end_ =
      std::chrono::steady_clock::now() + std::chrono::seconds(1);
};

// All handles write at one version. The handle `remover` removes the record instead.
std::string race(PluginBench& bench,
                 const std::string& version,
                 const std::string& label,
                 std::size_t remover = PluginBench::count) {
  std::atomic<int> winners = 0;
  std::mutex mutex;
  std::pair<std::string, std::string> won;  // data and version
  PluginBench::with_each_handle([&](std::size_t i) {
    if (i == remover) {
      if (bench.ask(i, {PluginCall::remove, bench.name, version}).result == SPILO_STORE_OK)
        ++winners;
      return;
    }
    const auto data = fmt::format("{} by {}", label, i);
    const auto written = bench.try_put(i, data, version);
    if (written.empty()) return;
    ++winners;
    const std::lock_guard lock(mutex);
    won = {data, written};
  });

  demand(winners == 1,
         fmt::format("{} concurrent calls that expect {} have succeeded, instead of one. Check and "
                     "write must be one step, also between processes",
                     winners.load(),
                     version.empty() ? "no record" : "the same version"));
  const auto seen = bench.get(0);
  demand(seen.data == won.first && seen.version == won.second,
         "after concurrent calls, get does not show the result of the one that has succeeded");
  return won.second;
}

// What all handles have seen of a record whose data begin with a counter.
class History {
 public:
  long newest() const { return newest_; }

  // Returns the counter.
  long note(const std::string& data, const std::string& version) {
    const std::lock_guard lock(mutex_);
    demand(data_of_.emplace(version, data).first->second == data,
           "one version has appeared with different data. A get or a put must take data and "
           "version from one step");
    const long counter = std::atol(data.c_str());
    demand(version_of_.emplace(counter, version).first->second == version,
           "two concurrent puts at one version were done, or a put has reported another version "
           "than it has written");
    newest_ = std::max(newest_.load(), counter);
    return counter;
  }

  void note_conflict(std::string data) {
    const std::lock_guard lock(mutex_);
    refused_.insert(std::move(data));
  }

  // Call it when no other thread uses this object.
  void check_conflicts(std::size_t writers) const {
    for (const auto& seen : data_of_)
      demand(!refused_.contains(seen.second),
             "a get has shown the data of a put that has returned SPILO_STORE_CONFLICT");
    demand(writers > 1 || refused_.empty(),
           "a put has returned SPILO_STORE_CONFLICT, although no other put has changed the record");
  }

 private:
  std::mutex mutex_;
  std::atomic<long> newest_ = 0;
  std::map<std::string, std::string> data_of_;
  std::map<long, std::string> version_of_;
  std::set<std::string> refused_;
};

// Reads the record, and raises its counter if `writes` is set.
void take_turn(PluginBench& bench, History& history, std::size_t i, int turn, bool writes) {
  const long known = history.newest();
  const auto seen = bench.get(i);
  demand(!seen.version.empty(), "during a put, get shows no record");
  const long counter = history.note(seen.data, seen.version);
  demand(counter >= known, "a get shows older data than a call that had ended before it");
  if (!writes) return;

  auto data = fmt::format("{} by {} in turn {} ", counter + 1, i, turn);
  data.append(static_cast<std::size_t>(turn % 7) * 1000, '.');
  const auto version = bench.try_put(i, data, seen.version);
  if (version.empty())
    history.note_conflict(std::move(data));
  else
    history.note(data, version);
}

}  // namespace

void one_writer_wins(PluginBench& bench) {
  const Rounds rounds;
  for (int round = 0; rounds.go_on(round); ++round) {
    auto version = race(bench, "", fmt::format("creation {}", round));
    version = race(bench, version, fmt::format("update {}", round));
    const auto remover = static_cast<std::size_t>(round) % PluginBench::count;
    version = race(bench, version, fmt::format("end {}", round), remover);
    if (!version.empty()) bench.remove(remover, version);
  }
}

void history_is_linear(PluginBench& bench) {
  History history;
  history.note("0", bench.put(0, "0", ""));

  // With one writer, a reader or a write of another record is no reason for a conflict.
  for (const std::size_t writers : {std::size_t{1}, PluginBench::count}) {
    const Rounds rounds;
    std::string own;
    PluginBench::with_each_handle([&](std::size_t i) {
      for (int turn = 0; rounds.go_on(turn); ++turn) {
        take_turn(bench, history, i, turn, i < writers);
        if (i == 2)
          own = bench.put(i, std::to_string(turn), own, fmt::format("{}-{}", bench.name, writers));
      }
    });
    history.check_conflicts(writers);
  }
}

}  // namespace spilo::check
