// One session: it relays the bytes between a client and its server connection, and follows the plan
// when that server must be left. README.md in this folder has the stages.
#pragma once

#include <variant>

#include "client_list.hpp"
#include "proxy/arrival.hpp"
#include "proxy/farewell.hpp"
#include "proxy/passage.hpp"

namespace router::proxy {

class Relay final : public Task {
 public:
  Relay(Hub& hub, Client client, Backend backend, Parameters reported);
  void advance() override;
  // Tells the client the reason, and counts it.
  void close(Reason reason, const std::string& detail = "");

  void check_client() {
    if (!finished) client_.stream->end_if_peer_is_gone();
  }

  bool runs_request() const { return is<Relaying>() && conversation_.unanswered(); }
  // Answers a request that the server has not seen with 57014, unless it may begin a transaction.
  void cancel_held_request();
  Seats cancels;  // under way to the server

  // Adds this session to the sums of all sessions.
  void report(Progress& progress, Counts& counts) const;
  bool has_request_and_awaits_restore() const;
  Service service() const { return client_.service; }
  const Backend& backend() const { return backend_; }
  const Identity& identity() const { return client_.identity; }
  int process() const { return static_cast<int>(Reader(backend_.cancel_key).int32()); }

 private:
  // ---- The stages
  struct Relaying {};
  // The proxy has sent a Sync of its own.
  struct Syncing {
    int hold;  // in which it collects the last notifications; 0: it ends the client's batch
  };
  // At a safe point. The server may have stopped.
  struct Parked {
    int flushed_in;  // the hold in which the session got its last notifications
  };
  struct Restoring {
    Restoring(Seat seat, Relay& relay);
    std::optional<Seat> turn;  // none while the new server is behind
    Dial dial;
    std::optional<Time> answer_due;  // set while the request is open
    std::optional<Time> behind_since;
    Time next_request{};
    std::string notifications;
  };
  // On the new server, with its locks and channels.
  struct Restored {
    std::string origin;  // SessionState::server_start() of the last server
  };
  template <class Stage>
  bool is() const {
    return std::holds_alternative<Stage>(stage_);
  }

  // What has happened since the last order `go`.
  struct Episode {
    int completions = 0;            // requests that have passed the hold
    std::optional<Reason> refusal;  // why the session could not leave its running server
    Time next_try{};                // after Reason::behind
    Duration between_tries{250};
  };
  // The rest of a cancelled request.
  enum class Discard { nothing, message, batch };

  // relay.cpp
  void step();
  void forward_requests();
  bool holds(const Piece& piece);
  bool may_pass();
  void note_passage();
  void discard_requests();
  void read_answers();
  void take_answer(const Piece& piece);
  void server_has_ended(const ServerError* error);
  bool flush();
  void end(std::string_view code, const std::string& text);
  std::optional<Piece> next_request() const { return client_.framer.peek(client_.stream->in); }
  const Upstream& server() const { return hub_.plan.server(backend_.endpoint); }

  // move.cpp
  std::optional<Reason> obstacle() const;
  bool stays() const { return order_ == Order::leave && obstacle(); }
  bool may_stay() const { return backend_.stream && server().hold == 0; }
  bool may_complete_insert(const Piece& piece) const;
  void park_if_idle();
  void send_sync(int hold);
  void stay_parked(Parked& parked);
  bool may_restore() const;
  void restore(Restoring& restoring);
  bool is_restored(Restoring& restoring);
  void read_restore_answers(Restoring& restoring);
  void await_replay(Restoring& restoring);
  void adopt_new_server(Restoring& restoring);
  void await_turn(const Restored& restored);

  Hub& hub_;
  Client client_;
  Backend backend_;  // without a stream once the server has stopped
  Conversation conversation_;
  Passage passage_;
  std::variant<Relaying, Syncing, Parked, std::unique_ptr<Restoring>, Restored> stage_;
  Order order_ = Order::go;
  Episode episode_;
  Discard discard_ = Discard::nothing;
  bool leaves_ = false;  // the client has sent Terminate
  Time last_answer_{};
  ListedClient listed_;
};

}  // namespace router::proxy
