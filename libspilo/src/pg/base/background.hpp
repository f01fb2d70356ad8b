// Work that runs beside the tasks of a PgController, and the lifetime that all parts of the
// controller share.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <functional>
#include <list>
#include <memory>
#include <string>

#include "runtime/cancellation.hpp"
#include "runtime/is_cancelled.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/async.hpp"

namespace spilo::pg {

class Background {
 public:
  Background(boost::asio::any_io_executor executor, Logger log)
      : executor_(std::move(executor)), log_(std::move(log)) {}

  // `owner`: the object that contains this one and all other parts of the controller. Call this
  // once, before the first work begins.
  void belongs_to(std::weak_ptr<void> owner) { owner_ = std::move(owner); }
  // Asio might call a handler after the owner was destroyed. So a handler keeps this weak pointer,
  // and locks it before it uses any part of the owner.
  const std::weak_ptr<void>& owner() const noexcept { return owner_; }
  const boost::asio::any_io_executor& executor() const noexcept { return executor_; }

  // Starts `work` in the background, and keeps the owner alive until the work ends. cancel()
  // cancels the work.
  void spawn(Async<void> work, std::string what);

  void on_change(std::function<void()> wake) { wake_ = std::move(wake); }
  // Tells the supervisor that a new observation of PostgreSQL might differ from the last one.
  void changed();

  // Call this when the controller is destroyed. After that, this object reports nothing more to the
  // supervisor or the log.
  void close();
  bool closed() const noexcept { return closed_; }
  void cancel();

 private:
  boost::asio::any_io_executor executor_;
  Logger log_;
  std::weak_ptr<void> owner_;
  std::function<void()> wake_;
  std::list<std::shared_ptr<Cancellation>> running_;
  bool closed_ = false;
};

}  // namespace spilo::pg
