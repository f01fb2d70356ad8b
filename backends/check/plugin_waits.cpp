// Checks a plug-in's `wait`. The library reads the record after each wait. So a wait that returns at
// once overloads the store, and one that misses a change delays a failover by seconds.
#include <algorithm>
#include <atomic>

#include "plugin_bench.hpp"

namespace spilo::check {
namespace {

using namespace std::chrono_literals;
using Steady = std::chrono::steady_clock;

void wait_once(PluginBench& bench,
               std::size_t i,
               const std::string& version,
               std::chrono::milliseconds limit) {
  succeeded(bench.ask(i, {PluginCall::wait, bench.name, version, {}, limit}),
            "wait, which must return SPILO_STORE_OK at a change and at its time limit,");
}

void blocks_without_change(PluginBench& bench, const std::string& version) {
  const auto end = Steady::now() + 1s;
  PluginBench::with_each_handle([&](std::size_t i) {
    for (int early = 0; Steady::now() < end; ++early) {
      demand(early < 25, "wait returns again and again, although the record does not change");
      wait_once(bench, i, version, 2s);
      demand(Steady::now() < end + 8s, "wait returns long after its time limit");
    }
  });
}

// One handle changes the record, while the others wait as the library does.
class Changes {
 public:
  explicit Changes(PluginBench& bench) : bench_(bench) {}

  // Writes `size` bytes, or removes the record if that is 0. The change comes `delay` after the
  // start of the waits. With a negative delay, it is complete before.
  void make(const char* what, std::size_t size, std::chrono::milliseconds delay) {
    const auto writer = ++made_ % PluginBench::count;
    const auto before = version_;
    std::atomic<bool> has_failed = false;
    Steady::time_point begun;
    Steady::time_point done;
    const auto change = [&] {
      begun = Steady::now();
      if (size == 0) bench_.remove(writer, std::exchange(version_, ""));
      if (size > 0) version_ = bench_.put(writer, fmt::format("{:<{}}.", made_, size), before);
      done = Steady::now();
    };
    if (delay < 0ms) {
      change();
      // An earlier subscription would hide that wait does not look at the version.
      for (std::size_t i = 0; i < PluginBench::count; ++i) bench_.reopen(i);
      begun = done = Steady::now();
    }

    std::array<Steady::time_point, PluginBench::count> noticed{};
    PluginBench::with_each_handle([&](std::size_t i) {
      if (i == writer && delay < 0ms) return;
      if (i == writer) {
        let_pass(delay);
        try {
          return change();
        } catch (const Broken&) {
          has_failed = true;
          throw;
        }
      }
      const auto end = Steady::now() + delay + limit;
      do wait_once(bench_, i, before, limit);
      while (bench_.get(i).version == before && !has_failed && Steady::now() < end);
      noticed[i] = Steady::now();
    });

    // A busy machine can delay single answers by seconds.
    const auto last = std::ranges::max(noticed);
    if (last - done > 1500ms) ++late_;
    demand(last - begun < limit * 2 / 3 && late_ < 4,
           fmt::format("wait has noticed {} only after {} ms. The change came {}",
                       what,
                       (last - begun) / 1ms,
                       delay < 0ms ? "before the call"
                                   : fmt::format("{} ms into the call", delay.count())));
  }

 private:
  static constexpr std::chrono::milliseconds limit = 15s;

  PluginBench& bench_;
  std::string version_;
  std::size_t made_ = 0;
  int late_ = 0;
};

}  // namespace

void wait_follows_changes(PluginBench& bench) {
  if (!bench.can_wait()) return;
  blocks_without_change(bench, "");
  const auto version = bench.put(0, "first", "");
  blocks_without_change(bench, version);
  bench.remove(0, version);

  // The short delays aim between the plug-in's first look at the record and its subscription.
  Changes changes(bench);
  for (const auto delay : {-1ms, 0ms, 1ms, 2ms, 5ms, 10ms, 20ms, 50ms, 100ms}) {
    changes.make("a creation", 10, delay);
    changes.make("an update", 10, delay);
    changes.make("a large update", 20'000, delay);
    changes.make("a small update", 10, delay);
    changes.make("a removal", 0, delay);
  }
  changes.make("a creation", 10, 1200ms);
}

}  // namespace spilo::check
