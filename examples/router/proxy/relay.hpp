// One session: it relays the bytes between a client and its server connection, and follows the plan
// when that server must be left.
//
// How to drive it. The input is in the two streams and in Hub::plan. After any change of these, and
// at the time that the session has asked for with Hub::review_by(), call advance(). That call does
// all that is possible without waiting, and an extra call does no harm. The output is in the streams,
// in the session's place in the Scheduler, and in report(). The loop also calls take_turn(),
// check_client(), rest() and stir() for the sessions in the scheduler's lists. An Obstacle that a
// step throws closes the session. Once `finished` is set, the loop destroys the object.
//
// Only enter() changes the stage; README.md in this folder lists the stages. A stage is a type that
// owns its data, and step() calls its function. A decision that needs no socket belongs in a file of
// its own, as in verdict.cpp and lost_statement.cpp.
#pragma once

#include <variant>

#include "client_list.hpp"
#include "proxy/arrival.hpp"
#include "proxy/farewell.hpp"
#include "proxy/fresh_read.hpp"
#include "proxy/passage.hpp"
#include "proxy/replay.hpp"

namespace router::proxy {

class Relay final : public Task {
 public:
  Relay(Hub& hub, std::string key, Client client, Backend backend, Parameters reported);
  void advance() override;
  // Tells the client the reason, and counts it.
  void close(Reason reason, const std::string& detail = "");

  // Call this after a change of the rules or the roles. A session that they refuse can't move or
  // sleep, and is closed if it has no server.
  void check_admission();
  // Ends the session if its client's machine is gone.
  void check_client();
  // Leaves the reviews if nothing is left to do. Call it only while the plan is calm.
  void rest();
  void stir() { place_.stir(); }
  // The session is Scheduler::next_to_restore().
  void take_turn();

  bool runs_request() const { return is<Relaying>() && conversation_.unanswered(); }
  // Answers a request that the server has not seen with 57014, unless it may begin a transaction.
  // A read that waits for freshness always gets 57014. In a transaction, its session then ends.
  void cancel_held_request();
  void note_cancel();
  Seats cancels;  // under way to the server

  bool can_sleep() const;
  void fall_asleep();
  // Such a session has no server, and needs none.
  bool sleeps() const {
    return wakes() && client_.stream && client_.stream->in.empty() && !client_.stream->ended;
  }
  // True if new logins must wait for this session.
  bool is_on_its_way() const;

  // Adds this session to the sums of all sessions.
  void report(Progress& progress, Counts& counts) const;
  const std::string& key() const { return key_; }  // in Hub::relays
  Service service() const { return client_.service; }
  const Backend& backend() const { return backend_; }
  const Identity& identity() const { return client_.identity; }
  std::uint64_t joined_at() const { return joined_at_; }
  int process() const { return static_cast<int>(Reader(backend_.cancel_key).int32()); }

 private:
  // ---- The stages
  struct Relaying {};
  // The proxy has sent a Sync of its own.
  struct Syncing {
    int hold;  // in which it collects the last notifications; 0: it ends the client's batch
  };
  // At a safe point, or without a server.
  struct Parked {
    int flushed_in;  // the hold in which the session got its last notifications
  };
  struct Restoring {
    Restoring(Seat seat, Relay& relay);
    std::optional<Seat> turn;  // none while the new server is behind
    Dial dial;
    enum class Step { verdict, state, replay, transaction, done } step = Step::verdict;
    Conversation talk;               // of the proxy with the new server
    std::optional<Time> answer_due;  // set while a request is open
    std::string error;               // the SQLSTATE of its answer
    std::optional<Time> behind_since;
    Time next_request{};
    std::string notifications;
  };
  // On the new server, with its locks and channels.
  struct Restored {
    std::string origin;  // SessionState::server_start() of the last server
  };
  using Stage = std::variant<Relaying, Syncing, Parked, std::unique_ptr<Restoring>, Restored>;
  // Destroys the data of the present stage.
  void enter(Stage next);
  template <class Wanted>
  bool is() const {
    return std::holds_alternative<Wanted>(stage_);
  }

  // What has happened since the last order `go`.
  struct Episode {
    int completions = 0;            // requests that have passed the hold
    std::optional<Reason> refusal;  // why the session could not leave its running server
    Time next_try{};                // after Reason::behind
    Duration between_tries{250};
  };
  // The time without a server connection.
  struct Absence {
    enum class Cause { stop, loss, sleep } cause;
    Time began;
    bool was_idle;                          // the session has left its server at a safe point
    std::optional<std::string> withheld{};  // the last answers, until the verdict
    Outcome outcome = Outcome::unknown;     // of the requests that are still open
    std::string statements{};               // see Settlement
    bool is_planned = false, is_terminated = false;  // see Loss
    bool is_silent = false;  // without a last word, and the other sessions may still tell why
    std::optional<Replay> replay{};
    std::optional<ReplayOrder::Ticket> ticket{};
    int broken_restores = 0;
  };
  struct FailedReplay {
    Replayed reason;
    std::string detail{};
  };
  bool replays() const { return absence_ && absence_->replay; }
  bool has_request() const { return !client_.stream->in.empty() || conversation_.has_open_work(); }
  bool wakes() const { return absence_ && absence_->cause == Absence::Cause::sleep; }
  bool awaits_verdict() const { return absence_ && absence_->withheld; }
  bool goes_first() const { return backend_.state.goes_first() && !awaits_verdict(); }

  // relay.cpp
  bool relays_freely() const { return !finished && is<Relaying>() && order_ == Order::go; }
  bool can_rest() const { return relays_freely() || (!finished && is<Parked>() && sleeps()); }
  void step();
  void take_order();
  void forward_requests();
  bool holds(const Piece& piece);
  void check_repetition(const Piece& piece);
  // A request up to this size is read whole before it passes.
  std::size_t whole_request() const { return lost_ ? longest_journal : buffer_size; }
  bool may_pass();
  void note_passage();
  void end_with_cancelled(const Piece& request);
  void discard_requests();
  void read_answers();
  void count_wide_buffers();
  void take_answer(const Piece& piece);
  void note_position();
  void join_server();
  bool flush();
  // `failure`: for the open requests, if they are not to get the same code and text.
  void end(std::string_view code, const std::string& text, std::optional<Failure> failure = {});
  std::optional<Piece> next_request() const { return client_.framer.peek(client_.stream->in); }
  const Upstream& server() const { return hub_.plan.server(backend_.endpoint); }

  // loss.cpp
  void check_server();
  bool leaves_stopping_server(bool is_shutdown);
  void leave_server(Absence::Cause cause);
  void lose_server(std::optional<LastWord> word, bool is_planned);
  void judge_silence();
  void use_own_evidence();
  Loss loss() const;
  void take_evidence(const Evidence& evidence);
  void settle_requests(std::string_view withheld,
                       const Evidence& evidence,
                       const Transcript* transcript);

  // replaying.cpp
  std::string request_before_replay(Restoring& restoring);
  bool continue_replay(Restoring& restoring);
  void give_up_replay(const FailedReplay& failure);
  void count_replay(Replayed result, const std::string& detail = "");
  bool may_go_on(Restoring& restoring);
  void leave_replay_order();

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
  bool accepts_server(Restoring& restoring);
  std::optional<Position> needed_position() const;
  bool send_next_request(Restoring& restoring);
  static void send_to_new_server(Restoring& restoring, std::string requests);
  bool read_restore_answers(Restoring& restoring);
  bool take_restore_result(Restoring& restoring);
  void await_wal(Restoring& restoring);
  void adopt_new_server(Restoring& restoring);
  void await_turn(const Restored& restored);

  Hub& hub_;
  const std::string key_;
  const bool is_script_;
  Client client_;
  Backend backend_;  // without a stream once the server has stopped
  Conversation conversation_;
  Transcript transcript_{hub_.transcript_memory};
  struct {
    Time request{};         // since when the server has worked on a request, or has been idle
    Time::duration work{};  // of the open transaction's earlier requests
    Time row_locks = Time::max();  // since when that transaction has them
  } timing_;
  Passage passage_;
  std::unique_ptr<FreshRead> fresh_;  // only on the read port
  Stage stage_;
  Scheduler::Place place_{hub_.scheduler, *this};
  Order order_ = Order::go;
  std::optional<std::string> ban_;  // why the router would refuse this client now
  Episode episode_;
  std::unique_ptr<Absence> absence_;  // set while there is no server connection
  Remainder remainder_;
  std::unique_ptr<LostStatement> lost_;  // until the client has repeated it
  std::shared_ptr<Run> run_;
  std::uint64_t joined_at_ = 0;   // the WAL position when the session came to its server
  std::uint64_t sent_after_ = 0;  // the WAL had reached this position before each open request
  bool must_not_repeat_ = false;  // the open requests
  bool is_called_ = false;        // by take_turn()
  bool leaves_ = false;           // the client has sent Terminate
  Time last_answer_{};
  std::vector<Seat> wide_seats_;  // in Hub::wide_rows
  ListedClient listed_;
};

}  // namespace router::proxy
