// Gives a running node new credentials for its store. A second client tries them first, so wrong
// credentials do not cost the lease.
#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "config/store_settings.hpp"
#include "impl.hpp"
#include "runtime/is_cancelled.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace {

// Returns `now` with those settings of `next` that leave the keys and the session where they are.
config::StoreOptions reloaded_options(config::StoreOptions now, const config::StoreOptions& next) {
  const auto* kind = config::store_of(now);
  if (kind == nullptr || !std::ranges::contains(kind->sections, next.own_section)) return now;

  for (const auto key : kind->reloadable) {
    if (const auto* value = next.own_settings.find(key))
      now.own_settings.set(std::string(key), *value);
    else
      now.own_settings.erase(key);
  }
  // The order of the keys is no change.
  const auto* merged = now.own_settings.as_object();
  const auto* written = next.own_settings.as_object();
  if (merged != nullptr && written != nullptr && std::ranges::is_permutation(*merged, *written))
    now.own_settings = next.own_settings;
  return now;
}

// Checks the rights to read, to write and to have a session. Changes no key.
Async<void> try_store_rights(dcs::Store& store, TimePoint deadline) {
  const auto read = co_await store.read(dcs::Freshness::linearizable, deadline);
  if (read.has_error()) co_return read.error();

  dcs::Transaction nothing;
  nothing.erase("no-such-key");
  const auto written = co_await store.commit(std::move(nothing), deadline);
  if (written.has_error()) co_return written.error();

  const auto lease = co_await store.renew(10s, deadline);
  if (lease.has_error()) co_return lease.error();
  co_return co_await store.end_session(deadline);
}

}  // namespace

void Node::Impl::reload_store(const config::StoreOptions& next) {
  store_trials->cancel_all();
  auto wanted = use_credentials ? reloaded_options(config.store, next) : config.store;
  if (wanted != next)
    logger.warning(
        "the store's section has changed in the file. A reload applies only credentials and "
        "service settings; the rest takes effect when this agent is restarted");
  if (use_credentials) store_trials->start(change_credentials(std::move(wanted)));
}

// Repeats the trial until the next reload, because an operator may change the file before the store.
awaitable<void> Node::Impl::change_credentials(config::StoreOptions wanted) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto trial = open_store_with(wanted, Logger());
  if (trial.has_value() && trial->description != store_name)
    trial = Error(errc::invalid_argument,
                  "they lead to " + trial->description + ", which needs a restart of this agent");
  if (trial.has_error()) {
    logger.error("keeping the old settings of the store instead of the new ones: {}",
                 trial.error().text());
    co_return;
  }
  if (wanted == config.store && trial->outside_credentials == outside_credentials) co_return;

  for (bool told = false;; told = true) {
    const auto tried = co_await try_store_rights(*trial->store, clock.now() + 10s);
    if (co_await is_cancelled()) co_return;
    if (tried.has_value()) break;
    if (!told)
      logger.error(
          "the new settings of the store do not work: {}. This agent keeps the old ones until the "
          "store accepts the new ones. If the file is wrong, correct it and reload again",
          tried.error().text());
    if (!co_await sleep_until(clock, clock.now() + 2s)) co_return;
  }

  if (const auto used = use_credentials(wanted); used.has_error()) {
    logger.error("the new settings of the store: {}. Correct this, and reload again",
                 used.error().text());
    co_return;
  }
  config.store = std::move(wanted);
  outside_credentials = std::move(trial->outside_credentials);
  logger.info("using the new settings for {}", store_name);

  const auto* kind = config::store_of(config.store);
  if (kind == nullptr || !kind->reload_replaces_registry) co_return;
  if (auto opened = open_store_with(config.store, logger))
    replace_registry(std::move(opened->registry));
}

}  // namespace spilo
