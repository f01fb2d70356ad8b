#include "consul_feed.hpp"

#include <fmt/format.h>

#include <limits>
#include <map>

#include "prefixes.hpp"
#include "runtime/is_cancelled.hpp"
#include "store_impl.hpp"

namespace spilo::consul {
namespace {

// A blocking query takes a connection, and watches one prefix. By default Consul allows a machine 200
// connections (http_max_conns_per_client). So beyond `queries_max`, clusters whose paths begin alike
// share a query.
class ConsulFeed final : public dcs::Feed {
 public:
  ConsulFeed(dcs::FeedReader& reader, const Options& options)
      : reader_(reader),
        clock_(reader.clock()),
        dc_(dc_query(options)),
        servers_(reader.executor(), clock_, options) {
    servers_.longest_pause = dcs::feed_retry_pause;
  }

  std::size_t capacity() const noexcept override { return std::numeric_limits<std::size_t>::max(); }

  std::string path_of(std::string_view name_space, const Scope& scope) const override {
    return base_path(name_space, scope);
  }

  Async<dcs::Snapshot> read(std::string path, TimePoint deadline) override {
    if (marks_.insert_or_assign(path, std::nullopt).second) plan_soon();

    auto snapshot = co_await read_keys(servers_, path, "consistent", dc_, deadline);
    marks_[path] = snapshot.has_value() ? mark_of(snapshot->all()) : Mark();
    co_return snapshot;
  }

  void forget(const std::string& path) override {
    if (marks_.erase(path) > 0) plan_soon();
  }

 private:
  static constexpr std::size_t queries_max = 40;
  // Consul does not tell which keys have changed, so each change costs a read of the whole prefix.
  static constexpr Duration between_shared_reads = 400ms;

  // The number of a cluster's keys, and their highest index. Each change alters one of the two.
  using Mark = std::pair<std::size_t, std::uint64_t>;
  static Mark mark_of(std::span<const dcs::Entry> entries) {
    Mark out(entries.size(), 0);
    for (const auto& entry : entries) out.second = std::max(out.second, entry.version.count);
    return out;
  }

  void plan_soon() {
    if (!std::exchange(planning_, true)) reader_.spawn(plan());
  }

  boost::asio::awaitable<void> plan() {
    const bool slept = co_await sleep_until(clock_, planned_at_ + 300ms);
    if (!slept) co_return;
    planning_ = false;
    planned_at_ = clock_.now();

    std::vector<std::string> paths;
    for (const auto& [path, mark] : marks_) paths.push_back(path);
    // Consul counts the connection of an abandoned query until its wait ends. So outdated queries run
    // to their end, and leave less room for new ones until then.
    const auto is_new = [this](const std::string& prefix) { return !running_.contains(prefix); };
    for (auto most = queries_max; most > 0; most /= 2) {
      wanted_ = covering_prefixes(paths, most);
      const auto added = static_cast<std::size_t>(std::ranges::count_if(wanted_, is_new));
      if (running_.size() + added <= 2 * queries_max) break;
    }

    for (const auto& prefix : wanted_)
      if (running_.insert(prefix).second) reader_.spawn(listen(prefix));
  }

  boost::asio::awaitable<void> listen(std::string prefix) {
    std::uint64_t seen = 0;
    while (wanted_.contains(prefix)) {
      auto index = co_await next_index(prefix, seen);
      auto resume_at = clock_.now();
      if (index.has_value() && *index != seen) {
        if (marks_.contains(prefix)) {
          for (const auto& path : paths_below(prefix)) reader_.changed(path);
        } else if (wanted_.contains(prefix)) {
          index = co_await compare(prefix);
          resume_at += between_shared_reads;
        }
      }

      // A restored server counts from another index, so the query after a failure must not wait.
      seen = index.has_value() ? std::max<std::uint64_t>(*index, 1) : 0;
      if (index.has_error()) resume_at = clock_.now() + recover(prefix, index.error());

      const bool cancelled = co_await is_cancelled();
      if (cancelled) co_return;
      const bool slept = co_await sleep_until(clock_, resume_at);
      if (!slept) co_return;
    }

    running_.erase(prefix);
    plan_soon();
  }

  // One blocking query. If `seen` is 0, the answer comes immediately.
  Async<std::uint64_t> next_index(std::string prefix, std::uint64_t seen) {
    const auto target =
        wire::target("/v1/kv/" + net::escaped(prefix),
                     {fmt::format("keys&separator=/&index={}&wait=10s", seen), dc_});
    const auto server = servers_.current();
    const auto answer = co_await servers_.ask(target, clock_.now() + 12s);
    if (answer.has_value()) co_return index_of(*answer, "waiting for a change");

    if (dcs::is_outage(answer.error())) servers_.leave(server, answer.error());
    co_return answer.error();
  }

  // Reports the clusters below `prefix` that differ from their last read. Returns the prefix's index.
  Async<std::uint64_t> compare(std::string prefix) {
    const auto all = co_await read_keys(servers_, prefix, "consistent", dc_, clock_.now() + 10s);
    if (all.has_error()) co_return all.error();

    for (const auto& path : paths_below(prefix))
      if (marks_[path] != mark_of(all->under(path.substr(prefix.size())))) reader_.changed(path);
    co_return all->index().value;
  }

  // Returns the pause before the next query.
  Duration recover(const std::string& prefix, const Error& error) {
    if (dcs::is_outage(error)) return dcs::feed_retry_pause;

    // The token may not list this prefix (enable_key_list_policy), or the list is too long. So poll.
    for (const auto& path : paths_below(prefix)) reader_.unsure(path);
    return 1s;
  }

  std::vector<std::string> paths_below(const std::string& prefix) const {
    std::vector<std::string> out;
    for (auto at = marks_.lower_bound(prefix); at != marks_.end() && at->first.starts_with(prefix);
         ++at)
      out.push_back(at->first);
    return out;
  }

  dcs::FeedReader& reader_;
  Clock& clock_;
  std::string dc_;
  Servers servers_;
  std::map<std::string, std::optional<Mark>> marks_;  // by path; no mark while it is being read
  std::set<std::string> wanted_;                      // the prefixes of the latest plan
  std::set<std::string> running_;                     // the prefixes that have a listen()
  bool planning_ = false;
  TimePoint planned_at_{};
};

}  // namespace

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader, const Options& options) {
  return std::make_unique<ConsulFeed>(reader, options);
}

}  // namespace spilo::consul
