// An agent's part in the list of events: it records REST requests and the changes that it sees, and
// logs each new entry. No other part of the node waits for it.
#pragma once

#include <deque>
#include <memory>
#include <set>

#include "rest/http_server.hpp"
#include "runtime/event_store.hpp"
#include "runtime/signal.hpp"
#include "runtime/status_board.hpp"
#include "spilo/config/config.hpp"

namespace spilo::node {

class EventRecorder final : public rest::HttpHandler {
 public:
  EventRecorder(boost::asio::any_io_executor executor,
                Clock& clock,
                const config::Config& file,
                StatusBoard& board,
                Logger logger,
                std::shared_ptr<dcs::Store> store);

  // The store for all other parts of the node. It must not be used after this object has ended.
  std::unique_ptr<dcs::Store> tap();
  // Runs until it is cancelled. It calls the store only if there is something to record.
  boost::asio::awaitable<void> run();

  // All requests but GET /events are passed on to `api`.
  void serve(rest::HttpHandler& api) noexcept { api_ = &api; }
  boost::asio::awaitable<net::HttpResponse> admit(rest::Request head) override {
    return api_->admit(std::move(head));
  }
  boost::asio::awaitable<net::HttpResponse> handle(rest::Request request) override;
  void log_refusal(const rest::Request& request, const net::HttpResponse& answer);

  // The newest entries for the status page, which needs no login: without users and addresses.
  json::Value public_entries() const;

 private:
  struct Unrecorded {
    events::Entry entry;  // with `write`: its author
    std::optional<events::ConfigWrite> write = {};
    bool logged = false;
  };

  void note_snapshot(const dcs::Snapshot& snapshot);
  void enqueue(Unrecorded one);
  events::Entry entry_of(const rest::Request& request) const;
  boost::asio::awaitable<net::HttpResponse> handle_change(rest::Request request);
  bool claim_write(const events::Entry& author, const net::HttpResponse& answer);
  void read_news();
  bool is_due();
  boost::asio::awaitable<void> record();
  void log_unrecorded();

  Clock& clock_;
  const config::Config& file_;
  StatusBoard& board_;
  Logger logger_;
  std::shared_ptr<dcs::Store> store_;
  rest::HttpHandler* api_ = nullptr;
  Signal woken_;

  std::vector<dcs::Entry> keys_;  // those that the list depends on, as read last
  bool has_news_ = false;
  std::optional<std::set<std::size_t>> logged_;  // a hash of each entry; none before the first read
  bool behind_ = false;                          // the list lacks a change that `keys_` shows

  std::deque<Unrecorded> queue_;
  // Each running request for /config has a copy, because it may still claim a write in the queue.
  std::shared_ptr<char> config_requests_ = std::make_shared<char>();
  std::optional<TimePoint> waits_since_;
  TimePoint unsettled_at_{};  // when the lock was last seen free, or about to change hands
  TimePoint retry_at_{};
  std::string last_refusal_;  // the client's id and the last request, if that was refused

  TimePoint next_refusal_line_{};
  std::size_t unlogged_refusals_ = 0;
};

}  // namespace spilo::node
