// Stores that a program registers, and a plug-in that hangs.
#include <doctest/doctest.h>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <fstream>
#include <map>
#include <mutex>

#include "config/sample.hpp"
#include "spilo/client.hpp"
#include "spilo/election.hpp"
#include "spilo/register_store.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/child.hpp"
#include "support/run.hpp"

namespace spilo::test {
namespace {

// The records of the plug-in `memory`. While `hangs` is set, each put waits before it takes effect.
struct Memory {
  std::mutex mutex;
  std::condition_variable released;
  std::map<std::string, std::pair<std::string, std::string>> records;  // data and version
  int writes = 0;
  int hanging = 0;
  bool hangs = false;
  std::atomic<std::int64_t> shortest_limit = 60'000;
  std::atomic<int> handles = 0;

  void hang(bool on) {
    const std::lock_guard lock(mutex);
    hangs = on;
    released.notify_all();
  }
  int hanging_calls() {
    const std::lock_guard lock(mutex);
    return hanging;
  }
};
Memory& memory = *new Memory();  // abandoned calls can outlive main()

int memory_get(spilo_store_call* call, void*, const char* name) {
  const std::lock_guard lock(memory.mutex);
  const auto& [data, version] = memory.records[name];
  call->set_data(call, data.data(), data.size());
  call->set_version(call, version.c_str());
  return version.empty() ? SPILO_STORE_NOT_FOUND : SPILO_STORE_OK;
}

int memory_put(spilo_store_call* call,
               void*,
               const char* name,
               const char* data,
               size_t,
               const char* expected) {
  std::unique_lock lock(memory.mutex);
  memory.shortest_limit = std::min(memory.shortest_limit.load(), call->limit_ms);
  ++memory.hanging;
  memory.released.wait(lock, [] { return !memory.hangs; });
  --memory.hanging;

  auto& record = memory.records[name];
  if (record.second != (expected != nullptr ? expected : "")) return SPILO_STORE_CONFLICT;
  record = {data, std::to_string(++memory.writes)};
  call->set_version(call, record.second.c_str());
  return SPILO_STORE_OK;
}

const spilo_store_plugin memory_plugin = {
    SPILO_STORE_INTERFACE,
    sizeof(spilo_store_plugin),
    [](spilo_store_call*, const char* const*, const char* const*, void**) {
      ++memory.handles;
      return 0;
    },
    [](void*) { --memory.handles; },
    memory_get,
    memory_put,
    [](spilo_store_call*, void*, const char*, const char*) -> int { return SPILO_STORE_DENIED; },
    [](spilo_store_call*, void*, const char*) -> int { return SPILO_STORE_DENIED; },
    nullptr};

Result<OpenedStore> open_memory(boost::asio::any_io_executor executor,
                                Clock& clock,
                                StoreRequest request) {
  static const auto registered = register_store("memory", memory_plugin);
  request.options.own_section = "memory";
  return open_store(std::move(executor), clock, request);
}

}  // namespace

TEST_CASE("a registered store works by its section and by its URL") {
  const auto check = [](const json::Value& settings) -> Result<void> {
    if (settings.find("url") != nullptr || settings.get_string("room") == "a") return {};
    return Error(errc::invalid_argument, "needs `room`");
  };
  CHECK(!LeaderElection::open("mine://a", "jobs", "one"));
  REQUIRE(register_store("mine", open_memory, check).has_value());

  const TempDir folder;
  const auto file = folder.path() + "/store.yml";
  std::ofstream(file) << "scope: demo\nmine: {room: a}\n";
  auto one = LeaderElection::open("mine://a", "jobs", "one");
  auto two = LeaderElection::open(file, "jobs", "two");
  REQUIRE((one && two));
  REQUIRE(one->start());
  REQUIRE(one->wait_for_lock(std::chrono::seconds(60)));
  CHECK(*two->leader(std::chrono::seconds(60)) == "one");
  const auto empty = spilo::Client::from_file(file)->members().error();
  CHECK(empty.code == Code::not_found);
  CHECK(empty.message.find("plug-in memory") != std::string::npos);

  std::ofstream(file) << "scope: demo\nmine: {}\n";
  CHECK(spilo::Client::from_file(file).error().message.find("needs `room`") != std::string::npos);
  std::ofstream(file) << "scope: demo\nmine: {room: a}\netcd3: {host: a}\n";
  CHECK(spilo::Client::from_file(file).error().message.find("a second store") != std::string::npos);
}

TEST_CASE("programs that write a node's file know the sections of all stores") {
  REQUIRE(register_store("listed", memory_plugin).has_value());
  const auto sections = config::store_sections(json::Value::object().set("store_plugin", "named"));
  for (const char* name : {"etcd", "etcd3", "listed", "named"})
    CHECK(std::ranges::count(sections, name) == 1);
}

TEST_CASE("a store needs a valid name that is free") {
  REQUIRE(register_store("once", memory_plugin).has_value());
  for (const char* name : {"once", "etcd3", "postgresql", "raft"})
    CHECK(register_store(name, open_memory).error().is(errc::conflict));
  for (const char* name : {"", "../x", "Upper", "a.b"})
    CHECK(register_store(name, memory_plugin).error().is(errc::invalid_argument));
}

TEST_CASE("a plug-in that hangs delays no deadline, gets few threads, and its late write is void") {
  using namespace std::chrono_literals;
  boost::asio::io_context io(1);
  SystemClock clock(io.get_executor());
  StoreRequest request;
  request.options.scope = Scope("hanging");
  const auto opened = open_memory(io.get_executor(), clock, request);
  auto& store = *opened->store;
  const auto put = [&](const char* value, Duration limit) {
    dcs::Transaction change;
    change.put("key", value);
    return run(io, store.commit(change, clock.now() + limit));
  };
  REQUIRE(put("before", 30s).has_value());

  memory.hang(true);
  const auto end = clock.now() + 60s;
  const auto until_hanging = [&](int calls, const auto& fails) {
    while (memory.hanging_calls() < calls) REQUIRE((fails() && clock.now() < end));
  };
  CHECK(put("late", 1s).error().is(errc::ambiguous));
  until_hanging(4, [&] { return !put("late", 300ms); });
  CHECK(put("never", 500ms).error().is(errc::unavailable));
  // Renewals have threads of their own.
  until_hanging(5, [&] { return !run(io, store.renew(3s, clock.now() + 300ms)); });
  // A call that begins shortly before its deadline must not make the plug-in drop its connection.
  CHECK(memory.shortest_limit >= 2000);

  {
    const std::lock_guard lock(memory.mutex);
    memory.records["service/hanging"].second = "of another writer";
  }
  memory.hang(false);
  REQUIRE(run_until(io, [&] { return memory.hanging_calls() == 0; }, 30s));
  const auto seen = run(io, store.read(dcs::Freshness::linearizable, clock.now() + 30s));
  CHECK(seen.value().find("key")->value == "before");
  CHECK(put("after", 30s).has_value());
  // The further handles close without a further call: one stays for renewals, and one for the rest.
  CHECK(run_until(io, [&] { return memory.handles == 2; }, 30s));
}

}  // namespace spilo::test
