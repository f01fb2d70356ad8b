#include "proxy/cancel.hpp"

#include "proxy/relay.hpp"
#include "sockets.hpp"

namespace router::proxy {
namespace {

constexpr Duration to_cancel = std::chrono::seconds(10);

class Cancel final : public Task {
 public:
  Cancel(Hub& hub, const Backend& backend, Seat seat, std::unique_ptr<Stream> requester)
      : hub_(hub),
        seat_(std::move(seat)),
        requester_(std::move(requester)),
        server_(hub.poller, connect_to(backend.address), *this) {
    requester_->owner = this;
    server_.out = packet(int32(cancel_request) + backend.cancel_key);
  }

  void advance() override {
    if (finished) return;
    requester_->flush(false);
    server_.in.clear();
    server_.flush();
    finished = server_.ended || hub_.reached(deadline_);
    if (finished) hub_.review_by(Time());
  }

 private:
  Hub& hub_;
  Seat seat_;
  std::unique_ptr<Stream> requester_;
  Stream server_;
  Time deadline_ = clock_now() + to_cancel;
};

}  // namespace

void cancel(Hub& hub, const std::string& key, std::unique_ptr<Stream> requester, bool asks_others) {
  const auto found = hub.relays.find(key);
  if (found == hub.relays.end()) {
    if (asks_others) Mailbox::tell_others(hub.run_dir, Mailbox::cancel + key, requester->socket());
    return;
  }

  auto& relay = *found->second;
  relay.note_cancel();
  if (!relay.runs_request()) return relay.cancel_held_request();
  try {
    hub.others.push_back(
        std::make_unique<Cancel>(hub, relay.backend(), relay.cancels.take(), std::move(requester)));
    hub.others.back()->advance();
  } catch (const std::runtime_error& error) {
    log_line("WARNING", fmt::format("a cancel request was not passed on: {}", error.what()));
  }
  // The server may only be waiting for the rest of a batch.
  relay.cancel_held_request();
}

}  // namespace router::proxy
