#include "etcd_feed.hpp"

#include <map>

#include "etcd_members.hpp"
#include "runtime/is_cancelled.hpp"

namespace spilo::etcd {
namespace {

using namespace std::chrono_literals;

// The JSON gateway can't add a watch to an open stream, so a new stream replaces it. No change is
// lost, because each watch begins after the last read of its cluster.
class EtcdFeed final : public dcs::Feed {
 public:
  EtcdFeed(dcs::FeedReader& reader, const Options& options)
      : reader_(reader), clock_(reader.clock()), members_(reader.executor(), clock_, options) {
    members_.longest_pause = dcs::feed_retry_pause;
    members_.on_leave = [this](const MemberPtr& member) {
      if (member == member_) stream_.reset();
    };
    members_.on_replaced = [this] {
      for (const auto& [path, start] : std::exchange(starts_, {})) reader_.unsure(path);
      stream_.reset();
    };
  }

  // This limits the cost of replacing a stream.
  std::size_t capacity() const noexcept override { return 250; }

  std::string path_of(std::string_view name_space, const Scope& scope) const override {
    return base_path(name_space, scope);
  }

  Async<dcs::Snapshot> read(std::string path, TimePoint deadline) override {
    // The user may have the right to read only some of the clusters.
    members_.probe_below(starts_.empty() ? path : starts_.begin()->first);
    const auto answer = co_await members_.call(
        "kv/range", wire::range_request(path, false), wire::Kind::read, true, deadline);
    if (answer.has_error()) {
      if (answer.error().is(errc::denied)) forget(path);
      co_return answer.error();
    }

    if (starts_.insert_or_assign(path, answer->header.revision + 1).second) replace_stream();
    if (!std::exchange(listening_, true)) reader_.spawn(listen());
    co_return wire::parse_range(answer->value, path);
  }

  void forget(const std::string& path) override {
    if (starts_.erase(path) > 0) replace_stream();
  }

 private:
  // A stream lives at least this long, so that it reports changes while clusters are added.
  static constexpr Duration shortest_life = 400ms;
  // A proxy can keep a stream open although it has lost the server behind it.
  static constexpr Duration longest_silence = 30s;

  void replace_stream() {
    outdated_ = true;
    if (clock_.now() >= opened_ + shortest_life) stream_.reset();
  }

  boost::asio::awaitable<void> listen() {
    while (!starts_.empty()) {
      const auto began = clock_.now();
      co_await open_stream();
      co_await read_stream();
      stream_.reset();

      const bool cancelled = co_await is_cancelled();
      if (cancelled) break;
      const bool slept = co_await sleep_until(clock_, began + dcs::feed_retry_pause);
      if (!slept) break;
    }
    listening_ = false;
  }

  boost::asio::awaitable<void> open_stream() {
    outdated_ = false;
    unconfirmed_ = starts_;
    paths_.clear();

    auto stream = co_await members_.open_watch(starts_, member_, clock_.now() + 10s);
    opened_ = clock_.now();
    if (stream.has_value())
      stream_ = std::move(*stream);
    else if (member_ && !stream.error().is(errc::cancelled))
      members_.leave(member_, stream.error());
  }

  // Returns when the stream has failed, or is to be replaced.
  boost::asio::awaitable<void> read_stream() {
    auto heard = opened_;
    auto check_at = opened_ + shortest_life;
    for (;;) {
      const bool cancelled = co_await is_cancelled();
      if (cancelled || !stream_) co_return;

      const auto line = co_await stream_->next_line(check_at);
      if (line.has_value()) {
        const auto message = wire::parse_watch(*line);
        if (message.has_error()) co_return;
        take(*message);
        heard = clock_.now();
      } else if (!line.error().is(errc::timed_out)) {
        // etcd 3.3 can't split a long message, so the next stream must begin after it.
        if (line.error().is(errc::protocol)) doubt(starts_);
        co_return;
      }
      if (clock_.now() < check_at) continue;

      if (outdated_ || clock_.now() >= heard + longest_silence) co_return;
      // Behind a proxy, etcd may get only the first watches (see open_watch()). Poll the others.
      if (clock_.now() >= opened_ + 1s) doubt(unconfirmed_);
      check_at = clock_.now() + (unconfirmed_.empty() ? 3s : 1s);
      co_await members_.learn_members(check_at);
    }
  }

  void take(const wire::WatchMessage& message) {
    // A refusal usually means an expired token. One login is faster than a read of each cluster.
    if (message.created && message.canceled && clock_.now() >= may_log_in_at_) {
      may_log_in_at_ = clock_.now() + 5s;
      members_.forget_token();
      return stream_.reset();
    }

    // etcd confirms or refuses the watches in the order of the request.
    if (message.created && !unconfirmed_.empty()) {
      const auto asked = unconfirmed_.extract(unconfirmed_.begin());
      const bool went_back = message.header.revision + 1 < asked.mapped();
      if (message.canceled || went_back) return begin_again(asked.key());
      paths_[message.watch_id] = asked.key();
    }

    const auto watch = paths_.find(message.watch_id);
    if (watch == paths_.end()) return;
    if (message.canceled) begin_again(watch->second);
    if (message.newest != 0) reader_.changed(watch->second);
  }

  // After a compaction, a restore or a refusal, the next read makes a new watch possible.
  void begin_again(const std::string& path) {
    starts_.erase(path);
    reader_.unsure(path);
  }

  void doubt(const WatchStarts& watches) {
    for (const auto& [path, start] : watches) reader_.unsure(path);
  }

  dcs::FeedReader& reader_;
  Clock& clock_;
  Members members_;
  WatchStarts starts_;  // for the next stream
  bool listening_ = false;
  TimePoint may_log_in_at_{};

  std::unique_ptr<net::LineStream> stream_;
  MemberPtr member_;
  TimePoint opened_{};
  bool outdated_ = false;  // the stream has other paths than `starts_`
  WatchStarts unconfirmed_;
  std::map<std::uint64_t, std::string> paths_;  // by the id of their watch
};

}  // namespace

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader, const Options& options) {
  return std::make_unique<EtcdFeed>(reader, options);
}

}  // namespace spilo::etcd
