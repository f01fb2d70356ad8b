#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "ha/event.hpp"
#include "spilo/ports/dcs.hpp"

using namespace spilo;
namespace asio = boost::asio;

namespace {

// Counts its objects, to detect a temporary that is destroyed twice or never.
struct Counted {
  static inline int alive = 0;
  Counted() { ++alive; }
  Counted(const Counted&) { ++alive; }
  Counted(Counted&&) noexcept { ++alive; }
  Counted& operator=(const Counted&) = default;
  Counted& operator=(Counted&&) noexcept = default;
  ~Counted() { --alive; }
};

struct Aggregate {  // must not be a temporary in an expression with co_await
  std::string text;
  Counted counted;
};

class Value {  // may be such a temporary, because it has a constructor
 public:
  explicit Value(std::string t) : text(std::move(t)) {}
  std::string text;
  Counted counted;
};

template <class T>
asio::awaitable<std::string> text_of(T value) {
  co_await asio::post(asio::use_awaitable);
  co_return value.text;
}
asio::awaitable<std::string> echo(std::string text) {
  co_await asio::post(asio::use_awaitable);
  co_return text;
}
Async<std::string> fallible(bool fail) {
  co_await asio::post(asio::use_awaitable);
  if (fail) co_return Error(errc::not_found, "a text that is long enough to be on the heap");
  co_return std::string("a text that is long enough to be on the heap");
}

void run(asio::awaitable<void> body) {
  asio::io_context io{1};
  asio::co_spawn(io, std::move(body), [](std::exception_ptr failure) {
    if (failure) std::rethrow_exception(failure);
  });
  io.run();
  CHECK(Counted::alive == 0);
}

const char* const long_text = "a text that is long enough to be on the heap";

}  // namespace

TEST_CASE("an aggregate is passed as a named local variable") {
  run([]() -> asio::awaitable<void> {
    Aggregate aggregate{.text = long_text};
    const auto text = co_await text_of(std::move(aggregate));
    CHECK(text == long_text);
  }());
}

TEST_CASE("a class with a constructor may be a temporary") {
  run([]() -> asio::awaitable<void> {
    const auto text = co_await text_of(Value(long_text));
    CHECK(text == long_text);
    const auto longer = co_await text_of(Value(std::string(long_text) + "!"));
    CHECK(longer.size() == text.size() + 1);
  }());
}

TEST_CASE("strings and pairs may be temporaries, a conditional expression may not") {
  run([]() -> asio::awaitable<void> {
    const bool yes = true;
    // Do not use co_await inside of CHECK, because this macro creates temporaries of aggregate
    // types.
    const auto sum = co_await echo(std::string(long_text) + long_text);
    CHECK(sum == std::string(long_text) + long_text);
    // g++ 12 also destroys the result of a conditional expression twice if it is of a class type.
    // So choose first, then await.
    auto choice = yes ? std::string(long_text) : std::string();
    const auto chosen = co_await echo(std::move(choice));
    CHECK(chosen == long_text);
    const auto pair = std::make_pair(std::string(long_text), 1);
    const auto first = co_await echo(pair.first);
    CHECK(first == long_text);
  }());
}

TEST_CASE("errors and results survive co_return and co_await") {
  run([]() -> asio::awaitable<void> {
    auto good = co_await fallible(false);
    CHECK(good.value() == long_text);
    auto bad = co_await fallible(true);
    CHECK(bad.error().detail() == long_text);
  }());
}

TEST_CASE("an event is built in a separate statement") {
  run([]() -> asio::awaitable<void> {
    std::vector<ha::Event> events;
    auto text = co_await echo(long_text);
    events.push_back(ha::ReadFailed{Error(errc::unavailable, std::move(text))});
    events.push_back(ha::Written{ha::InFlight::status, long_text, SessionId("s"), {}});
    CHECK(std::get<ha::ReadFailed>(events[0]).error.detail() == long_text);
  }());
}

TEST_CASE("a transaction is built step by step, then moved") {
  run([]() -> asio::awaitable<void> {
    dcs::Transaction transaction;
    transaction.require("leader", dcs::Condition::absent());
    transaction.put("leader", long_text, dcs::Binding::session);
    auto size = [](dcs::Transaction t) -> asio::awaitable<std::size_t> {
      co_await asio::post(asio::use_awaitable);
      co_return t.changes().size();
    };
    const auto count = co_await size(std::move(transaction));
    CHECK(count == 1);
  }());
}

TEST_CASE("the last operand of an `if` or of a variable's value is skipped") {
  run([]() -> asio::awaitable<void> {
    int calls = 0;
    const auto count = [](int* counter) -> asio::awaitable<bool> { co_return ++*counter > 0; };
    if (calls < 0 && co_await count(&calls)) FAIL("the condition is false");
    if (calls == 0 && (calls == 0 || !co_await count(&calls))) CHECK(calls == 0);
    const bool skipped = calls == 0 || co_await count(&calls);
    CHECK(skipped);
    CHECK(calls == 0);
  }());
}
