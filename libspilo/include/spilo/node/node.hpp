// One complete member of a cluster: the store, PostgreSQL, its guard, the other members, the REST
// interface, and the supervisor that runs them. spilod is this class with a main(). One process can
// have several nodes.
//
//   boost::asio::io_context io(1);
//   spilo::SystemClock clock(io.get_executor());
//   auto logger = spilo::make_logger(config.log);
//   spilo::Node node(io.get_executor(), clock, std::move(config), std::move(logger));
//   co_spawn(io, node.run(), …);
//   io.run();
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <functional>
#include <memory>
#include <optional>

#include "spilo/config/config.hpp"
#include "spilo/core/log.hpp"
#include "spilo/guard/place.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo {

class StatusBoard;
class Supervisor;
struct OpenedStore;   // defined in spilo/open_store.hpp
struct StoreRequest;  // defined in spilo/open_store.hpp

// Use it from one strand only. Other threads must not use any part of the library. The clock must
// outlive the node, and the node must outlive run().
class Node {
 public:
  Node(boost::asio::any_io_executor executor, Clock& clock, config::Config config, Logger logger);
  ~Node();
  Node(const Node&) = delete;
  Node& operator=(const Node&) = delete;

  // Runs the node from start to end:
  //   1.  It opens the store and waits until the store answers.
  //   2.  It checks whether a member with our name runs elsewhere.
  //   3.  It binds the REST interface.
  //   4.  It supervises PostgreSQL until stop() is called, or until a problem ends the node.
  //
  // Returns the exit status for a daemon: 0, or 1 if the node could not continue. In the second
  // case the log has the reason in one line. If run() is cancelled with
  // cancellation_type::terminal, it ends as in a crash: PostgreSQL keeps running, and the node's
  // keys stay in the store. The next agent takes both over. Call run() only once.
  Async<int> run();

  // Stops the node in order: the node hands the leadership over and stops PostgreSQL. While the
  // cluster is paused, PostgreSQL keeps running. Then run() completes. May be called several times.
  void stop();

  // Sets the function that opens the store. It is needed for a store that is not part of libspilo.
  // request.options.own_settings has the section for this store in the node's file (see
  // config::load). Call this before run().
  using OpenStore = std::function<Result<OpenedStore>(
      boost::asio::any_io_executor executor, Clock& clock, const StoreRequest& request)>;
  void use_store(OpenStore open);

  // Applies a new version of the node's file, which the caller has read. These settings can't
  // change while the node runs: name, scope, data directory, configuration directory, guard, and
  // the store except its credentials and service settings. If one of them differs, the node logs
  // this and keeps the old value. The caller applies `log`: see ReloadableLog.
  void apply(config::Config config);
  // Sets the function that is called for the request POST /reload. Without such a function, only
  // PostgreSQL reloads its configuration. Call this before run().
  void on_reload_asked(std::function<void()> reload);
  // Sets the function that is called when the node is ready: the REST interface is bound and
  // supervision begins.
  void on_ready(std::function<void()> ready);
  // Sets a coroutine that runs before a leader stops its server for a handover, for the demotion of
  // the cluster, for an upgrade, or after stop(). It must limit its own time. It is cancelled when
  // the lease is about to expire, and must then return errc::cancelled. Call this before run().
  void before_planned_stop(std::function<Async<void>(std::string reason)> prepare);

  const config::Config& config() const noexcept;
  // These two types are private to the library. The status is empty until the node is ready.
  StatusBoard& board() noexcept;
  // Null until the node is ready, and after run() has ended.
  Supervisor* supervisor() noexcept;
  // The port of the REST interface; 0 until the node is ready.
  std::uint16_t rest_port() const noexcept;

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo
