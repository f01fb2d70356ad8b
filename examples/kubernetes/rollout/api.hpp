// Blocking requests to the API server, with the Pod's service account and in the Pod's namespace.
#pragma once

#include <chrono>
#include <initializer_list>
#include <memory>
#include <string>

#include "rollout/plan.hpp"

namespace rollout {

// The kinds of objects: the API group, and the name in paths.
struct Kind {
  const char* group;
  const char* plural;
};
constexpr Kind pods{"api/v1", "pods"};
constexpr Kind claims{"api/v1", "persistentvolumeclaims"};
constexpr Kind stateful_sets{"apis/apps/v1", "statefulsets"};
constexpr Kind jobs{"apis/batch/v1", "jobs"};

enum Status { not_found = 404, conflict = 409, too_many_requests = 429 };

class Api {
 public:
  // A request that the server does not handle is repeated for this time.
  static constexpr std::chrono::seconds usual_patience{120};

  // A write always gets the usual time. An eviction that its client gives up can use up the
  // disruption budget for two minutes, and leave the Pod in place.
  explicit Api(std::chrono::seconds patience_of_reads = usual_patience);
  ~Api();
  Api(const Api&) = delete;
  Api& operator=(const Api&) = delete;

  // `rest` follows the kind in the path, such as "/db-0". A PATCH is a JSON merge patch. Returns null
  // for a status in `expected`, and throws Refusal for another refusal. The request can be
  // repeated, so it must be idempotent.
  json::Value call(const std::string& method,
                   Kind kind,
                   const std::string& rest,
                   const json::Value& body = {},
                   std::initializer_list<int> expected = {});
  // Returns null if the object does not exist.
  json::Value get(Kind kind, const std::string& name) {
    return call("GET", kind, "/" + name, {}, {not_found});
  }
  // Deletes this very object, not a later one of its name.
  void remove(Kind kind, const std::string& name, const std::string& uid, const char* propagation);
  // Evicts this very Pod. Returns false if it is gone, or its disruption budget refuses.
  bool evict(const std::string& name, const std::string& uid);

  // The time between two polls.
  void pause();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace rollout
