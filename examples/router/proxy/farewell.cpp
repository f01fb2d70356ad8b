#include "proxy/farewell.hpp"

namespace router::proxy {
namespace {

constexpr Duration to_read_the_rest = std::chrono::seconds(30);

class Farewell final : public Task {
 public:
  // The answers to messages that the client has not sent yet.
  struct Replies {
    Framer framer;
    Remainder remainder;
    std::string to_next_request;
  };

  Farewell(Hub& hub, std::unique_ptr<Stream> stream, Replies replies)
      : hub_(hub), stream_(std::move(stream)), replies_(std::move(replies)) {
    stream_->owner = this;
  }

  void advance() override {
    if (finished) return;
    const bool late = hub_.reached(deadline_);
    if (waits() && (late || has_next_request()))
      stream_->out += std::exchange(replies_.to_next_request, {});
    if (!waits()) stream_->in.clear();
    stream_->flush();
    finished =
        late || stream_->ended || stream_->in_handshake() || (stream_->out.empty() && !waits());
    if (finished) stream_.reset();
  }

 private:
  bool waits() const { return !replies_.to_next_request.empty(); }

  bool has_next_request() try {
    bool found = false;
    consume(replies_.framer, stream_->in, buffer_size, [&](const Piece& piece) {
      // Flush and the messages of a COPY belong to an earlier request.
      found = replies_.remainder.is_over() && piece.first && !is_among(piece.type, "Hdcf");
      if (!found) stream_->out += replies_.remainder.skip(piece);
      return !found;
    });
    return found;
  } catch (const Refusal&) {
    return true;
  }

  Hub& hub_;
  std::unique_ptr<Stream> stream_;
  Replies replies_;
  Time deadline_ = clock_now() + to_read_the_rest;
};

void begin_farewell(Hub& hub, std::unique_ptr<Stream> stream, Farewell::Replies replies) {
  auto farewell = std::make_unique<Farewell>(hub, std::move(stream), std::move(replies));
  farewell->advance();
  if (!farewell->finished) hub.others.push_back(std::move(farewell));
}

}  // namespace

void say_farewell(Hub& hub, std::unique_ptr<Stream> stream) {
  begin_farewell(hub, std::move(stream), {});
}

void say_farewell_later(Hub& hub,
                        std::unique_ptr<Stream> client,
                        Framer framer,
                        Remainder remainder,
                        std::string fatal) {
  begin_farewell(hub, std::move(client), {framer, std::move(remainder), std::move(fatal)});
}

}  // namespace router::proxy
