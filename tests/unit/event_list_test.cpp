#include "runtime/event_list.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

namespace {

using namespace spilo;

struct EventStory {
  static json::Value config(const char* text) { return json::parse(text).value(); }
  // Goes through the stored form, as each writer does.
  std::string lines() const {
    std::string out;
    for (const auto& entry : events::List::parse(list.dump()).by_time())
      out += events::entry_line(entry) + "\n";
    return out;
  }
  EventStory() { list.catch_up(config(R"({"ttl":30})"), "n1", WallTime()); }

  events::List list;
};

TEST_CASE_FIXTURE(EventStory, "events: a change keeps its author, in any order of the records") {
  const events::ConfigWrite first{config(R"({"ttl":30})"), config(R"({"ttl":20})")};
  const events::ConfigWrite second{first.after, config(R"({"ttl":10,"pause":true})")};
  const WallTime later(std::chrono::seconds(1));
  list.catch_up(second.after, "n1", later);
  CHECK(lines() ==
        "setting pause: (none) -> true; unknown user\nsetting ttl: 30 -> 10; unknown user\n");

  for (int repeated = 0; repeated < 2; ++repeated) {
    list.claim(second, {.time = later, .user = "bob"});
    list.claim(first, {.user = "alice"});
    CHECK(lines() == R"(setting ttl: 30 -> 20; user "alice"
setting pause: (none) -> true; user "bob"
setting ttl: 20 -> 10; user "bob"
)");
  }
}

TEST_CASE_FIXTURE(EventStory, "events: a write with a lost answer counts only if it has arrived") {
  list.claim({config(R"({"ttl":30})"), config(R"({"ttl":20})"), false}, {.user = "alice"});
  CHECK(lines() == "");
}

TEST_CASE_FIXTURE(EventStory, "events: a changed secret is noticed, but not stored") {
  for (const char* text : {R"({"ttl":30,"standby_cluster":{"restore_command":"seKret-1"}})",
                           R"({"ttl":30,"standby_cluster":{"restore_command":"seKret-2"}})"})
    list.catch_up(config(text), "n1", WallTime());
  CHECK(lines().ends_with("restore_command: <hidden> -> <hidden>; unknown user\n"));
  CHECK(list.dump().find("seKret") == std::string::npos);
}

TEST_CASE_FIXTURE(EventStory, "events: a client and a member complete one entry") {
  list.add({.kind = "command", .what = "reload", .outcome = "done", .address = "pc", .id = "1"});
  list.add({.kind = "command", .what = "reload", .address = "10.0.0.9", .node = "n2", .id = "1"});
  CHECK(lines() == "command reload; done; unknown user; address \"10.0.0.9\"; member \"n2\"\n");
}

TEST_CASE_FIXTURE(EventStory, "events: the new leader adds the cause to its entry") {
  list.catch_up(json::Value(), "n2", WallTime());
  list.add({.kind = "leader", .old_value = "n1", .new_value = "n2", .reason = "asked"});
  CHECK(lines() == "leader n1 -> n2; reason \"asked\"\n");
}

TEST_CASE_FIXTURE(EventStory, "events: a reason stays one field of one line") {
  list.add({.kind = "leader", .new_value = "n2", .reason = "a\n\x1b[2J\xc2\x9b\xff\"; user \"b"});
  CHECK(lines() == "leader (none) -> n2; reason \"a  [2J ?\\\"; user \\\"b\"\n");
}

TEST_CASE_FIXTURE(EventStory, "events: the list is bounded, and keeps the newest entries") {
  auto large = json::Value::object();
  for (int i = 0; i < 2000; ++i) {
    large.set(fmt::format("slot_{}", i), i);
    list.add({.kind = "command", .reason = std::string(5000, 'x'), .id = fmt::to_string(i)});
  }
  list.catch_up(json::Value::object().set("slots", large), "n1", WallTime());
  CHECK(list.dump().size() <= 24 * 1024);
  CHECK(lines().find("slots: (none) -> (2000 entries)") != std::string::npos);
}

TEST_CASE_FIXTURE(EventStory, "events: a section that becomes large loses no setting") {
  auto slots = json::Value::object();
  for (int i = 0; i < 150; ++i) slots.set(fmt::format("slot_{}", i), i);
  list.catch_up(json::Value::object().set("slots", slots), "n1", WallTime());
  list.catch_up(json::Value::object().set("slots", slots.set("last", 0)), "n1", WallTime());
  CHECK(lines().ends_with("setting slots: (150 entries) -> (151 entries); unknown user\n"));
  CHECK(lines().find("slots.slot_0: 0 -> (none)") == std::string::npos);
}

TEST_CASE("events: a damaged key is an empty list") {
  for (const char* text : {"", "[1]", R"({"events":7,"settings":[]})"})
    CHECK(events::List::parse(text).by_time().empty());
}

}  // namespace
