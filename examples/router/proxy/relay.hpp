// One session: it relays the bytes between a client and its server connection, and follows the plan
// when that server must be left. README.md in this folder has the stages.
#pragma once

#include "client_list.hpp"
#include "proxy/arrival.hpp"
#include "proxy/farewell.hpp"
#include "proxy/snapshot.hpp"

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

  bool runs_request() const { return stage_ == Stage::relaying && conversation_.unanswered(); }
  // Answers a request that the server has not seen with 57014, unless another request follows it.
  void cancel_held_request();
  Seats cancels;  // under way to the server

  // Adds this session to the sums of all sessions.
  void report(Progress& progress, Counts& counts) const;
  bool has_request_and_awaits_restore() const;
  Service service() const { return client_.service; }
  const Backend& backend() const { return backend_; }

 private:
  enum class Stage { relaying, capturing, parked, restoring, restored };
  // The rest of a cancelled request.
  enum class Discard { nothing, message, batch };

  // relay.cpp
  void step();
  void forward_requests();
  bool holds(const Piece& piece);
  void discard_requests();
  void check_after_cancelled_begin(const Piece& piece);
  void read_answers();
  void take_answer(const Piece& piece);
  void server_has_ended(const ServerError* error);
  bool flush();
  void report_to(Progress::Survey& survey) const;
  int process() const { return static_cast<int>(Reader(backend_.cancel_key).int32()); }
  void end(std::string_view code, const std::string& text);
  std::optional<Piece> next_request() const { return client_.framer.peek(client_.stream->in); }

  // move.cpp
  bool may_complete_insert(const Piece& piece) const;
  int survey() const { return hub_.plan.server(backend_.endpoint).survey; }
  bool is_examined() const { return move_ && move_->examination; }
  void begin_examination();
  void end_examination();
  bool reuse_snapshot(const Names& custom_parameters);
  void begin_capture();
  void continue_capture();
  void park(std::optional<Obstacle> obstacle);
  void stay_parked();
  void flush_notifications();
  void resume();
  bool may_restore() const;
  void restore();
  bool run_restore_script();
  void send_to_new_server(Script script);
  void await_replay();
  bool may_stay() const { return backend_.stream && hub_.plan.server(backend_.endpoint).hold == 0; }
  void adopt_new_server();
  void await_turn();
  Catalog& catalog() const;

  Hub& hub_;
  Client client_;
  Backend backend_;  // without a stream once the server has stopped
  Conversation conversation_;
  Stage stage_ = Stage::relaying;
  Order order_ = Order::go;
  Discard discard_ = Discard::nothing;
  bool cancelled_begin_ = false;  // and no statement has come since
  bool leaves_ = false;           // the client has sent Terminate
  Time last_answer_{};
  ListedClient listed_;

  // The last survey that has dealt with this session.
  struct Surveyed {
    int number = 0;
    std::optional<Reason> obstacle;
    // Spares the next hold its capture. It is dropped at the client's next message.
    std::unique_ptr<Snapshot> snapshot;
    Time expires{};
  };
  Surveyed surveyed_;

  // From the first order other than `go` until the session goes on, and during an examination.
  struct Move {
    int completions = 0;  // requests that have passed the hold
    std::optional<Capture> capture;
    std::optional<Seat> examination;  // the capture is for a survey
    std::optional<Seat> search;
    std::optional<Snapshot> snapshot;
    std::optional<Obstacle> obstacle;
    std::optional<Script> script;         // the Sync of a listener, or the restore
    int flushing_in = 0, flushed_in = 0;  // the holds in which that Sync was sent and answered
    std::string notifications;            // from the new server, during the restore
    std::optional<Seat> turn;
    std::optional<Dial> dial;
    Time deadline{};
    std::optional<Time> awaits_replay_since;  // the script asks for the new server's position
    Time next_try{};              // of that question, or of the move after Reason::behind
    Duration between_tries{250};  // of the move
    std::string origin;           // of a restored session: Snapshot::server_start
  };
  std::unique_ptr<Move> move_;
};

}  // namespace router::proxy
