#include "proxy/stream.hpp"

#include <doctest/doctest.h>
#include <sys/socket.h>

#include <future>
#include <list>
#include <thread>

namespace router::proxy {
namespace {

struct Side final : Task {
  void advance() override {
    if (echoes) stream->out += std::exchange(stream->in, {});
    const bool waits = stream->postpone();
    has_waited |= waits;
    if (!waits) stream->flush();
    if (leaves) stream.reset();
  }

  bool echoes = false, leaves = false, has_waited = false;
  std::unique_ptr<Stream> stream;
};

TEST_CASE("proxy: in a large round, each stream gets its own bytes in order") {
  Poller poller(0);
  std::list<Side> askers, echoes;
  std::vector<std::string> texts;
  for (std::size_t number = 0; number < 60; ++number) {
    int ends[2];
    REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
    auto &asker = askers.emplace_back(), &echo = echoes.emplace_back();
    asker.stream = std::make_unique<Stream>(poller, FileDescriptor(ends[0]), asker);
    echo.stream = std::make_unique<Stream>(poller, FileDescriptor(ends[1]), echo);
    echo.echoes = true;
    echo.leaves = number % 7 == 0;  // while its write is postponed

    auto& text = texts.emplace_back();
    while (text.size() <= number * 9000) text += fmt::format("{} {},", number, text.size());
    asker.stream->out = text;
    asker.stream->flush();
    echo.stream->flush();
  }

  auto text = texts.begin();
  auto echo = echoes.begin();
  for (const auto& asker : askers) {
    const auto& stream = *asker.stream;
    while (!stream.ended && stream.in.size() < text->size()) poller.wait(clock_now());
    CHECK(stream.ended == echo->leaves);
    CHECK((stream.ended || stream.in == *text));
    ++text, ++echo;
  }
  CHECK(echoes.back().has_waited == (std::thread::hardware_concurrency() > 1));
}

TEST_CASE("proxy: a busy crew delays no round, and a destroyed errand has no result") {
  Crew crew(1);
  std::promise<void> started, released;
  const auto release = released.get_future(), start = started.get_future();
  std::string done;
  auto running = crew.send(
      [&] {
        started.set_value();
        release.wait();
      },
      [&] { done += "running"; });
  const auto kept = crew.send([] {}, [&] { done += "kept"; });
  start.wait();

  std::vector<int> calls(5);
  crew.share(1, calls.size(), [&](std::size_t at) { ++calls[at]; });
  CHECK(calls == std::vector(5, 1));

  running.reset();
  released.set_value();
  while (done.empty()) crew.collect();
  CHECK(done == "kept");
}

}  // namespace
}  // namespace router::proxy
