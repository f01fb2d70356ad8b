// The state of a KubernetesStore. Its functions are in objects.cpp, operations.cpp, changes.cpp and
// pods.cpp.
#pragma once

#include <boost/asio/this_coro.hpp>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "../../record/client.hpp"
#include "api.hpp"
#include "kubernetes_store.hpp"
#include "layout.hpp"
#include "net/server_choice.hpp"

namespace spilo::kubernetes {

namespace asio = boost::asio;
using namespace std::chrono_literals;

using Known = std::shared_ptr<const Objects>;

// Patroni's annotation on a Pod, with the member's JSON. libspilo adds the field `own_status_mark`.
constexpr const char* status_annotation = "status";
constexpr const char* own_status_mark = "libspilo";

struct KubernetesStore::Impl final : record::Client<Objects> {
  Impl(const asio::any_io_executor& on, Clock& time, Options chosen);

  // ---- objects.cpp ----
  Async<Known> fetch(record::Purpose, TimePoint deadline) override { return list(deadline); }
  Async<Known> store(Known base, State draft, record::Purpose, TimePoint deadline) override;
  State draft_of(const Objects& objects) const override { return objects.draft(); }
  void take_over(const Objects& objects, State& draft) const override {
    take_over_changes(objects, draft);
  }
  Result<void> check_room(const Objects& base, const State& draft) const override;
  void warn_of_loss() override;
  std::string path_of(std::string_view resource) const;
  std::string objects_path() const;
  Async<Known> list(TimePoint deadline);
  // Creates the object, or patches it if it is still as in `base`. Otherwise: errc::conflict.
  Async<Known> write(
      Known base, Place place, Annotations annotations, json::Value body, TimePoint deadline);
  // Brings the other objects up to date. Fails only if a node of Patroni may read an old `sync`.
  Async<void> update_copies(Known base, TimePoint deadline);
  Async<Known> write_copies(Known base, TimePoint deadline);
  json::Value addresses_for(const State& draft) const;
  void warn_rarely(const std::string& topic, const std::string& text);

  // ---- operations.cpp ----
  Async<dcs::Snapshot> read(TimePoint deadline);
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline);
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
  Options options;
  Annotations labels;    // of all objects of the cluster
  std::string selector;  // the query for these labels
  Api api;
  std::map<std::string, TimePoint> warned_at;

  struct Watch {
    std::unique_ptr<net::LineStream> stream;
    Known objects;  // after the stream's last event
    TimePoint heard_at{};
  } watch;
  // `known` at the last two changes that changed_since() has returned.
  Known previous_report;
  Known last_report;

  std::vector<Object> pods;
  TimePoint pods_asked_at{};
  TimePoint list_pods_at = TimePoint::min();
};

}  // namespace spilo::kubernetes
