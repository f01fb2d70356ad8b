#include "sim_start.hpp"

namespace spilo::testing {

SimStart::SimStart(const boost::asio::any_io_executor& executor,
                   Ports ports,
                   ha::Identity identity,
                   Logger logger)
    : clock_(ports.clock),
      store_(ports.store, ports.clock),
      calls_(std::make_shared<CallSet>(
          executor, [](std::exception_ptr failure) { std::rethrow_exception(failure); }, [] {})) {
  const auto last = parse_dynamic_config(identity.last_config);
  if (last) {
    ports.postgres.configure(*last);
    identity.timing = last->timing;
  }
  leases_over_ = last && last->pause ? TimePoint::max() : clock_.now() + identity.timing.ttl;

  // A simulated server reports its upstream even while it is down.
  stand_in_.emplace(executor,
                    clock_,
                    ports.postgres,
                    ports.board,
                    std::move(identity),
                    last,
                    "",
                    std::move(logger));
}

Async<int> SimStart::run(Supervisor* supervisor) {
  using namespace std::chrono_literals;
  calls_->start(stand_in_->run());
  for (;;) {
    if (clock_.now() >= leases_over_) stand_in_->end_leaderless_primary("the store");
    auto view = co_await store_.load(dcs::Freshness::linearizable, clock_.now() + 1s);
    if (view.has_value()) {
      supervisor->post(ha::ClusterRead{std::move(*view)});
      break;
    }
    co_await sleep_until(clock_, clock_.now() + 500ms);
  }

  stand_in_->end();
  calls_->cancel_all();
  while (!calls_->idle()) co_await sleep_until(clock_, clock_.now() + 1ms);

  for (auto& heard : stand_in_->heard()) supervisor->post(std::move(heard));
  supervised_ = true;
  co_return co_await supervisor->run();
}

}  // namespace spilo::testing
