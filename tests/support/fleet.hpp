// The keys of many clusters without nodes in one store, and a watch on each of them.
#pragma once

#include <fmt/format.h>

#include <map>
#include <mutex>

#include "spilo/client.hpp"
#include "spilo/config/load.hpp"
#include "spilo/open_store.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/child.hpp"
#include "support/run.hpp"

namespace spilo::test {

// A number from /proc/self/status, such as "Threads:".
inline int own_status(const std::string& name) {
  std::ifstream in("/proc/self/status");
  int out = 0;
  for (std::string word; in >> word;)
    if (word == name) in >> out;
  return out;
}

inline int own_descriptors() {
  return static_cast<int>(std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {}));
}

// Writes the clusters c0, c1, … Each has three members, and n1 leads.
class Fleet {
 public:
  Fleet(std::string url, int clusters)
      : store(*config::parse_store_url(url)), url_(std::move(url)) {
    store.scope = Scope(std::exchange(store.name_space, ""));
    add(0, clusters);
  }

  void add(int from, int to) const {
    std::vector<dcs::Transaction> all;
    for (int i = from; i < to; ++i) {
      if ((i - from) % 4 == 0) all.emplace_back();  // Consul takes 64 operations, two for each key
      const auto set = [&](const std::string& key, std::string value) {
        all.back().put(fmt::format("c{}/{}", i, key), std::move(value));
      };
      set("initialize", "7311111111111111111");
      set("config", R"({"ttl":30,"loop_wait":10,"retry_timeout":10})");
      set("status", R"({"optime":67108864})");
      set("history", R"([[1,50331808,"no recovery target specified"]])");
      set("leader", "n1");
      for (const int node : {1, 2, 3})
        set(fmt::format("members/n{}", node),
            R"({"conn_url":"postgres://127.0.0.1:1/postgres","api_url":"http://127.0.0.1:1/patroni",)"
            R"("state":"running","role":"replica","xlog_location":67108864,"timeline":2})");
    }
    write(store, all);
  }

  void set_leader(int cluster, const std::string& name) const { put(cluster, "leader", name); }

  // An empty value deletes the key.
  void put(int cluster, const std::string& key, const std::string& value) const {
    auto options = store;
    options.name_space = std::exchange(options.scope, Scope(fmt::format("c{}", cluster))).str();
    dcs::Transaction change;
    write(options, {value.empty() ? change.erase(key) : change.put(key, value)});
  }

  Client client(int cluster, const Access& access = {}) const {
    return *Client::from_url(url_, fmt::format("c{}", cluster), {.store = access});
  }

  config::StoreOptions store;  // of the writer; its scope is the whole namespace

 private:
  static void write(const config::StoreOptions& options, const std::vector<dcs::Transaction>& all) {
    boost::asio::io_context io{1};
    SystemClock clock(io.get_executor());
    StoreRequest request;
    request.options = options;
    const auto opened = open_store(io.get_executor(), clock, request);

    for (const auto& one : all) {
      const auto done = run(io, opened->store->commit(one, clock.now() + std::chrono::seconds(50)));
      if (done.has_error()) throw std::runtime_error(done.error().text());
    }
  }

  std::string url_;
};

// Keeps what each watch has reported last: the leader, "denied", "no cluster" or "outage".
class FleetWatch {
 public:
  FleetWatch(const Fleet& fleet, int from, int to, const Access& access = {}) {
    for (int i = from; i < to; ++i) {
      auto watch = fleet.client(i, access).watch([this, i](const Expected<Client::State>& state) {
        const std::lock_guard lock(mutex_);
        seen_[i] = state ? state->leader : word_for(state.error().code);
      });
      if (!watch) throw std::runtime_error(watch.error().message);
      watches_.push_back(std::move(*watch));
    }
  }

  bool shows(int cluster, const std::string& word) const {
    const std::lock_guard lock(mutex_);
    return seen_.contains(cluster) && seen_.at(cluster) == word;
  }
  int count(const std::string& word) const {
    const std::lock_guard lock(mutex_);
    return static_cast<int>(std::ranges::count(seen_, word, &decltype(seen_)::value_type::second));
  }

 private:
  static std::string word_for(Code code) {
    if (code == Code::denied) return "denied";
    return code == Code::not_found ? "no cluster" : "outage";
  }

  mutable std::mutex mutex_;
  std::map<int, std::string> seen_;
  std::vector<Client::Watch> watches_;  // last, because the callbacks use the other members
};

}  // namespace spilo::test
