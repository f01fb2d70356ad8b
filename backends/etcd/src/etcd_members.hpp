// One cluster of etcd members. Chooses the member to ask, authenticates, and rejects answers that
// are stale or come from another cluster. Private.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "answer_times.hpp"
#include "etcd_store.hpp"
#include "etcd_wire.hpp"
#include "net/server_choice.hpp"

namespace spilo::etcd {

// An answer that is neither stale nor from another cluster.
class Answer {
 public:
  Answer() = default;
  Answer(json::Value document, wire::Header head, TimePoint at)
      : value(std::move(document)), header(head), sent(at) {}
  json::Value value;
  wire::Header header;
  TimePoint sent{};  // taken before the request was sent
};

// A member of etcd that can be asked. Shared, because an operation may still use the member after
// it was removed from the list.
class Member {
 public:
  explicit Member(net::Url address) : url(std::move(address)) {}
  const net::Url url;
  std::string prefix;              // "/v3"; empty: the version is not known yet
  std::uint64_t id = 0;            // the member's id in its cluster; 0: not known
  std::uint64_t checked_term = 0;  // in this Raft term it has passed check_peers()
  bool was_alone = false;          // check_peers() has found it without other members
  bool learner = false;
  bool greeted = false;   // it has been asked whether it is a learner
  bool silent = false;    // known only from the cluster's list, and did not answer
  bool reached = false;   // it has answered this client at least once
  bool reported = false;  // the log has a warning that it failed; no quorum has answered since
  struct Refused {
    Error reason;
    TimePoint ask_again_at;
  };
  std::optional<Refused> refused;  // it has refused the password, or not checked it in time
  // The sources that list this member. A member without any source is removed.
  bool configured = false;
  bool published = false;  // named by an SRV record
  bool listed = false;     // named by the cluster itself
};
using MemberPtr = std::shared_ptr<Member>;

// For each prefix, the first revision that its watch reports.
using WatchStarts = std::map<std::string, std::uint64_t>;

inline constexpr const char* renewal_path = "lease/keepalive";

class Members {
 public:
  Members(boost::asio::any_io_executor executor, Clock& clock, Options options);

  // Sends one call and returns the answer. Tries the members in turn until the deadline, as far as
  // the kind of call allows. Repeats an overdue read or renewal: see overdue_calls.cpp.
  Async<Answer> call(
      std::string path, std::string body, wire::Kind kind, bool linearizable, TimePoint deadline);

  // Opens one stream with these watches at the current member, and stores this member in `member`.
  Async<std::unique_ptr<net::LineStream>> open_watch(WatchStarts watches,
                                                     MemberPtr& member,
                                                     TimePoint deadline);
  Async<std::unique_ptr<net::LineStream>> open_watch_at(MemberPtr member,
                                                        WatchStarts watches,
                                                        TimePoint deadline);
  // The members that take calls instead of `first`, in turn, and then `first` itself.
  std::vector<MemberPtr> after(const MemberPtr& first) const;
  // Call this after a request to the member has failed. The next request goes to another member.
  void leave(const MemberPtr& member, const Error& reason);

  // Updates the list of members if it is old enough. A failure is logged, and the update is tried
  // again later. Takes two seconds at most.
  Async<void> learn_members(TimePoint deadline);
  // Sets the ttl of our session. Leases of other clients are assumed to last as long. The list of
  // members is updated every ten ttls, and when a member ends: see watch_another().
  void ttl(Duration length) noexcept {
    ttl_ = length;
    learn_every_ = 10 * length;
    if (options_.in_crowd) times_.wait_at_least(length / 10);
  }

  // Sets the end of our lease. If answers then seem to come from another cluster, the client accepts
  // that cluster only after this time.
  void lease_until(TimePoint at) noexcept { lease_until_ = at; }
  // on_leave is called when a member has failed, and when the calls move from it to another member.
  // on_replaced is called when another cluster has replaced this one.
  std::function<void(const MemberPtr& member)> on_leave;
  std::function<void()> on_replaced;
  // True if our session may hold a lock, and its lease has not expired.
  std::function<bool()> holds_lock = [] { return false; };

  Duration longest_pause = Duration::max();  // between two rounds of call()
  // The checks of a member read keys below this prefix.
  void probe_below(std::string base) { options_.base = std::move(base); }

  Result<void> use_credentials(std::string username, std::string password, net::TlsOptions tls);

  net::Backoff backoff() { return net::Backoff(random_); }
  const Logger& logger() const noexcept { return options_.logger; }
  // Makes the next call authenticate again. Call this when a watch was refused: the refusal does
  // not tell whether the token is outdated or authentication was switched on or off. Does nothing
  // while the user is known to lack rights.
  void forget_token() noexcept {
    if (lacks_rights()) return;
    token_.clear();
    authentication_off_ = false;
  }

 private:
  using Round = std::vector<MemberPtr>;
  struct Verdict {           // about a failed attempt
    bool answered = false;   // etcd itself has answered, so its reason counts
    bool stranger = false;   // the answer is stale, or from another cluster
    bool shut_out = false;   // refused before etcd read the call
    bool sent = false;       // the call itself may have been sent
    bool swallowed = false;  // given up early; a read has already found a member that answers
    std::uint64_t unchecked_term = 0;  // the answer has this term, and needs check_peers()
    bool survey = false;  // set by the caller: the answer only tells the member's cluster
  };
  class Call {
   public:
    Call(std::string to, std::string text, wire::Kind of, bool needs_leader)
        : path(std::move(to)), body(std::move(text)), kind(of), linearizable(needs_leader) {}
    std::string path;
    std::string body;
    wire::Kind kind;
    bool linearizable;
  };
  class Attempt {
   public:
    explicit Attempt(MemberPtr at) : member(std::move(at)) {}
    MemberPtr member;
    Verdict verdict;
    Result<Answer> result = Error(errc::cancelled, "etcd: a call");
    bool has_ended = false;
  };
  Async<Answer> attempt(
      MemberPtr member, Call call, TimePoint share, TimePoint deadline, Verdict& verdict);
  Async<void> prepare(MemberPtr member, TimePoint deadline);
  Async<void> ask_version(MemberPtr member, TimePoint deadline);
  Async<bool> is_in_v3(MemberPtr member, TimePoint deadline);
  Async<void> ask_for_v2_cluster(MemberPtr member, TimePoint deadline);
  Async<void> greet(MemberPtr member, TimePoint deadline);
  Async<void> authenticate(MemberPtr member, TimePoint deadline);
  bool needs_login() const noexcept {
    return !options_.username.empty() && token_.empty() && !authentication_off_;
  }
  bool lacks_rights() const { return clock_.now() < lacks_rights_until_; }
  net::HttpRequest request(const Member& member, std::string_view path, std::string body) const;
  void forget_unanswered_token();
  void learn_soon() noexcept;
  Round in_turn() const;  // all members: first the current one, learners last

  // ---- calls without an answer (overdue_calls.cpp) ----------------------------------------------
  // Like attempt(), but does not wait for a silent member or for a swallowed call. Stores the outcome
  // in `one`, also the member that has answered.
  boost::asio::awaitable<void> ask(
      Call call, Attempt& one, TimePoint share, TimePoint deadline, net::Attempts& attempts);
  boost::asio::awaitable<void> ask_repeatedly(Call call,
                                              Attempt& first,
                                              TimePoint share,
                                              net::Attempts& attempts);
  boost::asio::awaitable<void> ask_once(Call call,
                                        Attempt& one,
                                        TimePoint share,
                                        TimePoint deadline);
  boost::asio::awaitable<void> run_attempt(Call call,
                                           Attempt& one,
                                           TimePoint share,
                                           TimePoint deadline);
  boost::asio::awaitable<bool> until_swallowed(MemberPtr member, TimePoint deadline);
  bool may_repeat() const noexcept;

  // ---- which answers are believed (cluster_identity.cpp) ----------------------------------------
  Async<void> check_peers(MemberPtr member, TimePoint deadline, Verdict& verdict);
  Result<Answer> judge(const Member& member,
                       std::string_view body,
                       wire::Kind kind,
                       bool linearizable,
                       wire::Header floor,
                       TimePoint sent,
                       Verdict& verdict);
  using Clusters = std::map<MemberPtr, std::uint64_t>;  // the cluster id that each has shown
  boost::asio::awaitable<Clusters> survey(Round named, TimePoint deadline);
  Async<void> choose_cluster(TimePoint deadline);
  bool is_witness(const Member& member) const noexcept;
  void replace_cluster(const std::string& reason);

  // ---- the list of members (member_list.cpp) ----------------------------------------------------
  Async<void> look_up(TimePoint deadline);  // reads the SRV records, if a domain is configured
  Async<std::vector<net::Url>> ask_peers(std::vector<net::Url> peers, TimePoint deadline);
  void adopt_published(const std::vector<net::Url>& urls, std::size_t best);
  bool adopt_listed(const std::vector<wire::MemberInfo>& members);  // true: the list has changed
  MemberPtr member_at(const net::Url& url);
  bool is_usable(const net::Url& url) const;  // for an address from the cluster's own list
  void drop_unnamed();
  boost::asio::awaitable<void> watch_another();
  std::size_t chance(std::size_t below) noexcept;

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  Options options_;
  net::HttpClient http_;
  Round members_;
  MemberPtr current_;  // the member to ask first; null: none is known
  AnswerTimes times_;
  std::string token_;
  TimePoint log_in_again_at_{};  // unless a read succeeds first; 0: the last read has succeeded
  bool authentication_off_ = false;
  // Until this time, "permission denied" causes no new login.
  TimePoint lacks_rights_until_{};
  bool no_v2_cluster_ = false;  // the members have no cluster in API v2
  wire::Header seen_;           // the cluster, and the greatest revision and term that it showed
  // The ids of the voting members in the last list. Empty: not known.
  std::multiset<std::uint64_t> voters_;
  // The ids of the members that check_peers() has found without other members.
  std::set<std::uint64_t> forced_;
  TimePoint lease_until_{};
  Duration ttl_{};  // 0: we have had no session yet
  // The time from which the client accepts that another cluster has replaced ours. 0: no answer
  // seems to come from another cluster.
  TimePoint doubted_until_{};
  wire::Kind doubted_by_ = wire::Kind::read;  // the kind of call that raised this doubt
  bool told_stranger_ = false;  // the log has a warning of an answer from another cluster
  bool told_stale_ = false;     // the log names the cure for the present stale answers
  std::uint64_t random_;
  Duration learn_every_ = std::chrono::minutes(5);
  TimePoint learn_at_{};     // earliest time of the next update of the list
  TimePoint learnt_at_{};    // time of the last update
  MemberPtr another_;        // see watch_another(); null: there is none
  TimePoint look_up_at_{};   // earliest time of the next SRV lookup
  TimePoint look_up_due_{};  // when the SRV records are read again with the list of members
  bool learning_ = false;
  bool looking_up_ = false;
};

}  // namespace spilo::etcd
