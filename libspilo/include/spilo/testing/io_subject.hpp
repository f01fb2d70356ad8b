// The common part of all conformance Subjects for stores with real files or servers: a real
// io_context and the real clock.
//
//   class MySubject final : public dcs_conformance::IoSubject {
//     std::string name() const override { return "mine"; }
//     dcs::Store& make_client(Scope scope) override { … on io().get_executor() and clock() … }
//     Duration ttl() const override { return 2s; }
//     Duration expiry_slack() const override { return 500ms; }
//     …
//   };
//   MySubject subject;
//   return dcs_conformance::run_and_print(subject, stdout);
//
// Clients use the io_context of this class, so they must be destroyed before it. This is so if they
// are members of the derived class.
#pragma once

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <exception>
#include <stdexcept>
#include <utility>

#include "spilo/runtime/system_clock.hpp"
#include "spilo/testing/dcs_conformance.hpp"

namespace spilo::testing::dcs_conformance {

class IoSubject : public Subject {
 public:
  IoSubject() : io_(1), clock_(io_.get_executor()) {}

  Clock& clock() override { return clock_; }
  // This returns as soon as `work` has ended. It does not wait until the io_context has no more
  // work, because a client's background work might never end.
  void run_until(boost::asio::awaitable<void> work) override {
    bool ended = false;
    std::exception_ptr failure;
    boost::asio::co_spawn(io_, std::move(work), [&](std::exception_ptr thrown) {
      failure = thrown;
      ended = true;
    });
    while (!ended) {
      if (io_.stopped()) io_.restart();
      if (io_.run_one() == 0 && !ended)
        throw std::logic_error("the case waits for something that will never complete");
    }
    if (failure) std::rethrow_exception(failure);
  }

 protected:
  boost::asio::io_context& io() noexcept { return io_; }
  SystemClock& system_clock() noexcept { return clock_; }

 private:
  boost::asio::io_context io_;
  SystemClock clock_;
};

}  // namespace spilo::testing::dcs_conformance
