// An operator's actions on a whole cluster, and their results. Requests go through the store, so the
// caller can run on any node, or on a machine without a node.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "model/reply_code.hpp"
#include "ports/peers.hpp"
#include "runtime/cluster_store.hpp"
#include "runtime/status_board.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/log.hpp"

namespace spilo {

// A phase that an operation has reached, with the time since the operation started.
struct OperationPhase {
  std::string name;
  Duration after{};
};

// The result of an operation: an HTTP status and a sentence for people. A class with a constructor,
// not an aggregate, so that a temporary is safe beside co_await (see ports/async.hpp).
class OperationResult {
 public:
  OperationResult() = default;
  OperationResult(int http, std::string sentence)
      : OperationResult(http, std::move(sentence), code_of_status(http)) {}
  OperationResult(int http, std::string sentence, ReplyCode meaning)
      : status(http), text(std::move(sentence)), code(meaning) {}
  OperationResult(int http, std::string sentence, Reason why)
      : OperationResult(http, std::move(sentence)) {
    cause = why;
  }
  bool ok() const noexcept { return status >= 200 && status < 300; }

  int status = 0;
  std::string text;                    // switchover, failover: exactly Patroni's sentence
  std::string reason;                  // details that the sentence lacks; often empty
  NodeName leader;                     // switchover, failover: the present leader
  std::vector<OperationPhase> phases;  // switchover, failover: in order
  json::Value document;                // configuration: the document that the store has now
  // For changes of the configuration. With status 422: the errors in it. With status 200: the
  // settings in the change whose values the nodes replace by others.
  std::vector<Violation> violations;
  ReplyCode code = ReplyCode::refused;
  std::optional<Reason> cause;  // empty: reason_of_reply()
};

// The answer to a request that has ended with this error of the store. `what` says what became of it.
OperationResult store_failed(std::string_view what, const Error& error);

// Reads the time of a scheduled switchover or restart into `at`. `action` is "switchover" or
// "restart", for error messages. Returns nothing if the time is valid and in the future. Otherwise
// returns status 400 or 422 with the reason.
std::optional<OperationResult> parse_schedule(std::string_view text,
                                              WallTime now,
                                              std::string_view action,
                                              WallTime& at);

// Returns "too large: …" with the limit if `store` can't hold this configuration, otherwise "".
std::string config_size_problem(const json::Value& document, const dcs::Store& store);

// The store, the peers and the board are kept as references, and must outlive every operation. Use
// an instance from one strand only; operations may overlap. Each operation has a time limit, and
// can also be cancelled with cancellation_type::terminal. It waits for changes of the store and
// does not poll.
//   503                 the store did not answer (the text says whether something might have been
//                       written), or the operation was carried out and failed
//   400, 409, 412, 422  refused, and nothing was written
class Operations {
 public:
  // `board` is the status board of a node in this process. Null: there is no such node. If a
  // request is refused, the node's recorded decisions explain why.
  Operations(ClusterStore& store,
             Peers& peers,
             const StatusBoard* board = nullptr,
             Logger logger = {})
      : store_(store), peers_(peers), board_(board), logger_(std::move(logger)) {}

  // Hands the leadership over from `leader` to `candidate`, or to the best member if `candidate` is
  // empty. With `scheduled_at` (ISO 8601 with a zone) the request is only stored, and the status is
  // 202.
  // Without it, the operation waits for the result. 200: another node holds the lock. 503: the
  // leader has refused. 503 with "status unknown": there was no result after 2*max(10, loop_wait)
  // seconds. For the last three parameters, see FailoverRequest.
  boost::asio::awaitable<OperationResult> switchover(NodeName leader,
                                                     NodeName candidate,
                                                     std::string scheduled_at,
                                                     bool no_terminate,
                                                     bool spare_ddl = false,
                                                     bool terminate = false);
  // Promotes `candidate`, with or without a current leader. If `leader` is given, this is a
  // switchover. `led_by` is the leader that the operator has seen. 412: that node no longer leads.
  boost::asio::awaitable<OperationResult> failover(NodeName leader,
                                                   NodeName candidate,
                                                   std::string scheduled_at,
                                                   NodeName led_by);
  ClusterStore& store() noexcept { return store_; }
  // Reads the cluster from the store.
  Async<ClusterView> look(TimePoint deadline) {
    return store_.load(dcs::Freshness::linearizable, deadline);
  }
  // Cancels the scheduled switchover. 200: it is cancelled. 404: no switchover is scheduled. 409:
  // the request has changed in the meantime, or the switchover has begun.
  boost::asio::awaitable<OperationResult> cancel_switchover();

  // Pause or resume the cluster. With `wait`, the result is 200 when every member has read the
  // change. The wait ends after 10 s or loop_wait + 1 s, whichever is longer. Then the result is
  // 202 with the names of the members that have not read it.
  boost::asio::awaitable<OperationResult> pause(bool wait);
  boost::asio::awaitable<OperationResult> resume(bool wait);

  // Merges `patch` into the cluster's configuration; null removes a key. 422: the patch was
  // refused, and the result has all errors that it would cause. 409: the configuration was changed
  // at the same time.
  boost::asio::awaitable<OperationResult> patch_config(json::Value patch);
  // Replaces the whole configuration. 422 as for a patch. A change by another request at the same
  // time is overwritten.
  boost::asio::awaitable<OperationResult> replace_config(json::Value document);

 private:
  enum class Kind { switchover, failover };
  struct Request;

  boost::asio::awaitable<OperationResult> change_leader(Request request);
  boost::asio::awaitable<OperationResult> carry_out(Request& request);
  boost::asio::awaitable<std::optional<OperationResult>> objection(Request& request);
  boost::asio::awaitable<std::optional<OperationResult>> write_request(Request& request);
  boost::asio::awaitable<OperationResult> watch_request(Request& request);
  boost::asio::awaitable<bool> wait_for_change(dcs::Index seen, TimePoint deadline);
  boost::asio::awaitable<std::string> no_good_candidate(std::vector<Member> members);
  boost::asio::awaitable<OperationResult> set_pause(bool paused, bool wait);
  boost::asio::awaitable<OperationResult> await_pause(bool paused, TimePoint deadline);
  boost::asio::awaitable<OperationResult> write_config(json::Value document, dcs::Version at);
  void explain(OperationResult& failure, std::uint64_t since) const;
  std::uint64_t last_record() const noexcept;
  bool hands_over() const noexcept;
  TimePoint soon() const;

  ClusterStore& store_;
  Peers& peers_;
  const StatusBoard* board_;
  Logger logger_;
};

}  // namespace spilo
