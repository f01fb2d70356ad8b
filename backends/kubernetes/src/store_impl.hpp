// The state of a KubernetesStore. Its functions are in objects.cpp, operations.cpp, changes.cpp and
// pods.cpp.
#pragma once

#include <boost/asio/this_coro.hpp>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "api.hpp"
#include "expiry.hpp"
#include "layout.hpp"
#include "spilo/kubernetes/kubernetes_store.hpp"
#include "spilo/net/server_choice.hpp"
#include "turn.hpp"

namespace spilo::kubernetes {

namespace asio = boost::asio;
using namespace std::chrono_literals;

using Known = std::shared_ptr<const Objects>;
// Changes a draft of the state, or refuses to. It is called again for each attempt.
using Edit = std::function<Result<void>(State& draft)>;

// Patroni's annotation on a Pod, with the member's JSON. libspilo adds the field `own_status_mark`.
constexpr const char* status_annotation = "status";
constexpr const char* own_status_mark = "libspilo";

struct KubernetesStore::Impl {
  Impl(const asio::any_io_executor& on, Clock& time, Options chosen);

  // ---- objects.cpp ----
  std::string path_of(std::string_view resource) const;
  std::string objects_path() const;
  Async<Known> list(TimePoint deadline);
  // Creates the object, or patches it if it is still as in `base`. Otherwise: errc::conflict.
  Async<Known> write(
      Known base, Place place, Annotations annotations, json::Value body, TimePoint deadline);
  // Stores the state as `edit` changes it, after changes of other programs and expired sessions.
  // The first attempt uses `base` if there is one. An error of `edit`, or a result without a write,
  // comes only from a read that began after this call.
  Async<Known> update(Known base, Edit edit, std::string spared_session, TimePoint deadline);
  Async<Known> settle(TimePoint deadline);  // update() without an edit
  // Brings the other objects up to date. Fails only if a node of Patroni may read an old `sync`.
  Async<void> update_copies(Known base, TimePoint deadline);
  Async<Known> write_copies(Known base, TimePoint deadline);
  json::Value addresses_for(const State& draft) const;
  // `is_newest`: the objects are not older than `known`, even if their versions are lower.
  void accept(const Known& objects, TimePoint asked, bool is_newest);
  void note_lost_object(const State& lost);
  void warn_rarely(const std::string& topic, const std::string& text);

  // ---- operations.cpp ----
  // The state that a read shows if it stores nothing.
  State unstored_state(const Objects& objects) const;
  Async<dcs::Snapshot> read(TimePoint deadline);
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline);
  Async<Known> commit_in_turn(Edit edit, bool has_copies, TimePoint deadline);
  Result<void> apply(const dcs::Transaction& transaction, const std::string& owner, State& draft);
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline);
  Async<void> end_session(TimePoint deadline);
  // True if the lock is bound to our session, and our lease is valid.
  bool holds_lock() const;

  // ---- changes.cpp ----
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline);
  Async<void> follow(TimePoint deadline);
  Async<void> open_watch(TimePoint deadline);
  Result<void> take_event(const std::string& line);

  // ---- pods.cpp ----
  Async<void> list_pods(dcs::Freshness freshness, TimePoint deadline);
  // Adds the members that run Patroni. Patroni writes them only to their Pods.
  Async<void> add_patronis_members(std::vector<dcs::Entry>& entries, TimePoint deadline);
  bool is_patronis(const Object& pod) const;
  bool is_mixed() const;
  bool may_be_mixed() const;  // a Pod does not run libspilo now, so it might run Patroni
  // From this time on, changed_since() asks for a read, which shows changes of Patroni's members.
  TimePoint pods_outdated_at() const;

  asio::any_io_executor executor;
  Clock& clock;
  Options options;
  Annotations labels;    // of all objects of the cluster
  std::string selector;  // the query for these labels
  Api api;
  std::uint64_t random;
  std::map<std::string, TimePoint> warned_at;

  Known known;  // the newest objects; null before the first answer
  Expiry expiry;
  std::function<void()> on_news;  // called when `known`, `pods` or the lease have changed

  struct OwnSession {
    std::string name;  // empty: there is none
    bool opened = false;
    bool ending = false;      // the request to end it had no answer
    TimePoint promised{};     // the latest end of a lease that was asked for
    TimePoint valid_until{};  // the latest end of a lease that was granted
  } session;

  // The lock object was deleted while leases were valid. Only their holders may lock keys again.
  struct LostObject {
    TimePoint leases_end{};
    std::set<std::string> own_keys;
    TimePoint own_lease_end{};
  } lost;

  struct Watch {
    std::unique_ptr<net::LineStream> stream;
    Known objects;  // after the stream's last event
    TimePoint heard_at{};
  } watch;
  Turn following;   // one call of changed_since() reads the watch
  Turn committing;  // commits of this client would only make each other fail

  std::vector<Object> pods;
  TimePoint pods_asked_at{};
  TimePoint list_pods_at = TimePoint::min();
};

}  // namespace spilo::kubernetes
