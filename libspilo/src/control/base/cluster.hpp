// A cluster as a command sees it: through its store, or through the REST interface of one node.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "control/base/caller.hpp"
#include "control/base/settings.hpp"
#include "model/cluster_view.hpp"
#include "model/reply_code.hpp"
#include "net/http.hpp"
#include "net/signature.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::control {

struct Picture {
  ClusterView view;      // with --node: only what the REST interface shows
  json::Value document;  // as GET /cluster answers
};

// The answer of a member's REST interface, successful or not.
struct Answer {
  int status = 0;
  std::string body;
  std::string reason;  // details of a refusal or failure; `body` may lack them
  ReplyCode code = ReplyCode::refused;
  std::optional<Reason> cause;  // as the member has named it
  bool ok() const noexcept { return status == 200 || status == 202; }
};

// How long a member may take to tell its name before it gets a change.
constexpr Duration to_tell_its_name = std::chrono::seconds(2);

constexpr Duration to_read_a_cluster = std::chrono::seconds(10);

class Cluster {
 public:
  // An empty `scope` means the cluster that the configuration names. Throws Stop if it names none,
  // or if the store can't be opened.
  Cluster(Caller& caller, const Settings& settings, const std::string& scope);
  ~Cluster();
  Cluster(const Cluster&) = delete;
  Cluster& operator=(const Cluster&) = delete;

  const std::string& name() const noexcept { return scope_; }
  const std::string& where() const noexcept { return where_; }  // the store or node, for messages
  const std::string& node_url() const noexcept { return node_url_; }  // empty with a store
  Caller& caller() noexcept { return caller_; }
  // True if this is the cluster that the configuration names.
  bool is_configured() const noexcept { return scope_ == settings_scope_; }

  // Reads the cluster's state (linearizable). Throws Stop if that fails.
  Picture load();
  // Like load(), but returns an error instead of throwing Stop. For callers that keep waiting.
  Async<Picture> read(TimePoint deadline);
  // Returns the value of a result of read(). Throws Stop with advice if there is none.
  Picture require(Result<Picture> picture) const;
  // Completes as soon as something may have changed since `seen`, or at the deadline.
  Async<void> changed(dcs::Index seen, TimePoint deadline);
  // For displays, after changed(): adds the reported writes of member keys to `picture`, without a
  // call to the store. False: the caller must read the cluster.
  bool catch_up(Picture& picture);

  // For commands that write to the store directly. With --node there is no store, and this throws
  // Stop.
  ClusterStore& store();
  bool has_store() const noexcept { return store_ != nullptr; }

  // Sends a request to a member's REST interface. `path` begins with a slash. If `member` is not
  // empty and another node has this address now, that node gets no change: the answer is 421. Errors
  // are those of net::HttpClient, with the reason of a member.
  Async<Answer> call(std::string api_url,
                     std::string method,
                     std::string path,
                     std::string body,
                     TimePoint deadline,
                     NodeName member = NodeName());

 private:
  Async<Picture> read_store(TimePoint deadline);
  Async<Picture> read_node(TimePoint deadline);

  Caller& caller_;
  std::string scope_;
  std::string settings_scope_;
  std::string where_;
  std::string node_url_;
  bool node_is_verified_ = false;  // TLS shows that the answers come from `node_url_`
  net::Login login_;
  net::Login former_login_;
  std::map<std::string, net::Proof> proofs_;  // by api_url, as last read from the store
  dcs::Index reported_;                       // by the last changed()
  int catch_ups_ = 0;                         // since the last read
  std::unique_ptr<dcs::Store> owned_;
  std::unique_ptr<ClusterStore> store_;
  std::unique_ptr<net::HttpClient> http_;
};

// Returns the sorted names of the clusters in the store and namespace of `settings`, or throws Stop.
std::vector<std::string> list_clusters(Caller& caller,
                                       const Settings& settings,
                                       TimePoint deadline);

// Returns the members that a command works on. `names` and `role` (option -r) restrict the choice.
// If one of them is empty, it does not restrict anything. Throws Stop if the cluster has no
// members, if a name is not a member, or if no member is left.
std::vector<Member> select_members(const Cluster& cluster,
                                   const ClusterView& view,
                                   const std::string& role,
                                   const std::vector<std::string>& names);

bool has_role(const Member& member, const ClusterView& view, const std::string& role);
bool is_leader(const Member& member, const ClusterView& view) noexcept;
// The name of the leader. Empty if the lock is free.
std::string holder(const ClusterView& view);
// "n1, n2"
std::string names_of(const std::vector<Member>& members);

// If the cluster has no members, throws Stop with the probable cause and with advice.
void require_members(const Cluster& cluster, const ClusterView& view);

// Returns the cluster's configuration. Throws Stop if there is none, or if it can't be used.
const json::Value& require_config(const Cluster& cluster, const Picture& picture);

// If another node has answered at the address of a member, that node has done nothing. So the result is
// then an error, as if the member had not been reached.
Result<Answer> answer_of_member(Result<Answer> answer);
// True if the answer reports a failure, but the change may have been made all the same.
bool may_be_done(const Answer& answer);
// The exit code if a node has refused a request, or could not tell what became of it.
Exit exit_of_refusal(const Caller& caller, const Answer& answer);

// The body of an answer in one line: without line breaks and HTML tags, cut to a readable length.
std::string brief(const Answer& answer);
// The reason of an answer that is no success.
Reason reason_of(const Answer& answer);
// Reports an answer that refuses a request. Adds advice if the status is 401 or 403.
Report refusal_of(Exit code, std::string text, const Answer& answer);

}  // namespace spilo::control
