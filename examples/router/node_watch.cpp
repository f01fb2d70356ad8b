#include "node_watch.hpp"

#include <fmt/ranges.h>

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <condition_variable>
#include <mutex>
#include <thread>

#include "leaderless.hpp"
#include "net/http.hpp"
#include "spilo/core/json.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "system.hpp"

namespace router {
namespace {

using spilo::Client;

constexpr Duration between_urgent_questions{100};
constexpr Duration node_answers_within = std::chrono::seconds(2);
constexpr Duration nodes_lost_after = std::chrono::seconds(5);

// Fills only the fields that a router needs.
Client::Member listed_member(const spilo::json::Value& row) {
  Client::Member member;
  const auto role = row.get_string("role");
  member.role = role == "leader"           ? Client::Role::leader
                : role == "standby_leader" ? Client::Role::standby_leader
                                           : Client::Role::replica;
  member.state = row.get_string("state");
  member.host = row.get_string("host");
  member.port = static_cast<int>(row.get_int("port").value_or(0));
  member.timeline = row.get_int("timeline").value_or(0);
  member.api_url = row.get_string("api_url");
  member.site = row.get_string("site");
  if (const auto* tags = row.find("tags"); tags != nullptr && tags->is_object())
    for (const auto& [name, value] : *tags->as_object())
      member.tags[name] = value.is_string() ? *value.as_string() : spilo::json::dump(value);
  return member;
}

struct Listing {
  Client::State state;
  std::optional<proxy::Leaderless> leaderless;
};

Listing listing_in(const spilo::net::HttpResponse& answer, const std::string& scope, Time asked) {
  if (!answer.ok()) fail("GET /cluster has the status {}", answer.status());
  const auto document = spilo::json::parse(answer.body());
  const auto* members = document ? document->find("members") : nullptr;
  if (members == nullptr || !members->is_array()) fail("the answer lists no members");
  if (document->get_string("scope") != scope)
    fail("the node does not belong to the cluster {}", scope);
  // The agent then shows an earlier state.
  if (document->find("store_problem") != nullptr) fail("the node can't read the store");

  Client::State state;
  for (const auto& row : *members->as_array()) state.members.push_back(listed_member(row));
  return {std::move(state), leaderless_in(document->find("leaderless"), asked)};
}

}  // namespace

struct NodeWatch::Shared {
  std::function<void()> on_answer;
  std::condition_variable changed;
  std::mutex mutex;  // for the members below

  std::string scope;
  spilo::net::TlsOptions tls;
  std::set<std::string> wanted, asked;  // origins; each asked one has a thread
  Pace pace = Pace::calm;
  int urgencies = 0;  // counts how often the pace has risen
  bool closed = false;

  std::vector<std::string> listed;  // the URLs in the last answer
  std::optional<Client::State> news;
  std::optional<proxy::Leaderless> leaderless;
  Time answered = clock_now();
  std::set<std::string> configured;  // origins
  Time configured_answered{};
  Values problems;  // by origin
};

class NodeWatch::Asker {
 public:
  Asker(std::shared_ptr<Shared> shared, std::string origin)
      : shared_(std::move(shared)), origin_(std::move(origin)) {}

  void run() {
    std::unique_lock lock(shared_->mutex);
    while (is_wanted()) {
      ask(lock);
      await_turn(lock);
    }
    shared_->asked.erase(origin_);
    shared_->problems.erase(origin_);
  }

 private:
  bool is_wanted() const { return !shared_->closed && shared_->wanted.contains(origin_); }

  void await_turn(std::unique_lock<std::mutex>& lock) const {
    for (bool waits = true; waits;) {
      const int seen = shared_->urgencies;
      const bool woken = shared_->changed.wait_until(
          lock, next_turn(), [&] { return !is_wanted() || shared_->urgencies != seen; });
      waits = woken && is_wanted() && shared_->pace == Pace::planned;
    }
  }

  Time next_turn() const {
    if (shared_->pace == Pace::urgent) return sent_ + between_urgent_questions;
    const auto& all = shared_->wanted;
    const auto place = std::distance(all.begin(), all.find(origin_));
    const auto count = std::max<std::ptrdiff_t>(std::ssize(all), 1);
    const auto length = shared_->pace == Pace::calm ? Duration(1000) : between_urgent_questions;
    const auto turn = clock_now().time_since_epoch() / length;
    return Time((turn + count - (turn + place) % count) * length);
  }

  void ask(std::unique_lock<std::mutex>& lock) {
    const auto scope = shared_->scope;
    const auto tls = shared_->tls;
    lock.unlock();
    sent_ = clock_now();
    std::optional<Listing> listing;
    std::string problem;
    try {
      listing = listing_in(request(tls), scope, sent_);
    } catch (const std::exception& error) {
      problem = error.what();
    }

    lock.lock();
    shared_->problems[origin_] = problem;
    // An agent reads the store for each request. So only a request that was sent after the last
    // answer is sure to show no older state, which could lead back to a former primary.
    if (!listing || sent_ < shared_->answered || shared_->closed) return;
    shared_->answered = clock_now();
    // A Pod of another cluster with this name can get the address of a member. Its list would keep
    // that address in use for ever, so the configured nodes have the last word.
    if (shared_->configured.contains(origin_)) shared_->configured_answered = shared_->answered;
    if (shared_->configured.contains(origin_) ||
        shared_->answered - shared_->configured_answered > nodes_lost_after) {
      shared_->listed.clear();
      for (const auto& member : listing->state.members) shared_->listed.push_back(member.api_url);
    }
    shared_->news = std::move(listing->state);
    shared_->leaderless = std::move(listing->leaderless);
    shared_->on_answer();
  }

  spilo::net::HttpResponse request(const spilo::net::TlsOptions& tls) {
    if (!client_ || tls != options_.tls) {
      options_.tls = tls;
      client_.emplace(loop_.get_executor(), clock_, options_);
    }

    std::optional<spilo::Result<spilo::net::HttpResponse>> answer;
    boost::asio::co_spawn(loop_,
                          client_->request(spilo::net::Url::parse(origin_).value(),
                                           spilo::net::HttpRequest("GET", "/cluster"),
                                           clock_.now() + node_answers_within),
                          [&](const std::exception_ptr& thrown, auto result) {
                            if (thrown) std::rethrow_exception(thrown);
                            answer = std::move(result);
                          });
    loop_.restart();
    while (!answer && loop_.run_one() > 0) continue;
    if (!answer) fail("the request has ended without an answer");
    if (answer->has_error()) fail("{}", answer->error().detail());
    return std::move(**answer);
  }

  std::shared_ptr<Shared> shared_;
  std::string origin_;
  Time sent_{};
  boost::asio::io_context loop_{1};
  spilo::SystemClock clock_{loop_.get_executor()};
  spilo::net::HttpClientOptions options_;
  std::optional<spilo::net::HttpClient> client_;
};

NodeWatch::NodeWatch(std::function<void()> on_answer) : shared_(std::make_shared<Shared>()) {
  shared_->on_answer = std::move(on_answer);
}

NodeWatch::~NodeWatch() {
  const std::lock_guard lock(shared_->mutex);
  shared_->closed = true;
  shared_->changed.notify_all();
}

void NodeWatch::follow(const Settings& settings, Pace pace) {
  const std::lock_guard lock(shared_->mutex);
  shared_->scope = settings.scope;
  shared_->tls.ca_file = settings.nodes_cafile;
  shared_->tls.cert_file = settings.account.sslcert;
  shared_->tls.key_file = settings.account.sslkey;

  std::set<std::string> wanted(settings.nodes.begin(), settings.nodes.end());
  shared_->configured = wanted;
  const bool needs_tls = std::ranges::all_of(
      settings.nodes, [](const std::string& node) { return node.starts_with("https:"); });
  for (const auto& text : shared_->listed)
    if (const auto url = spilo::net::Url::parse(text); url && (url->tls() || !needs_tls))
      wanted.insert(url->origin());

  const bool begins = std::exchange(shared_->pace, pace) < pace;
  if (begins) ++shared_->urgencies;
  if (std::exchange(shared_->wanted, wanted) != wanted || begins) shared_->changed.notify_all();
  // The destructor can't wait for a thread, because a DNS lookup can't be interrupted.
  for (const auto& origin : wanted)
    if (shared_->asked.insert(origin).second)
      std::thread([shared = shared_, origin] { Asker(shared, origin).run(); }).detach();
}

std::optional<proxy::Leaderless> NodeWatch::leaderless() const {
  const std::lock_guard lock(shared_->mutex);
  return shared_->leaderless;
}

std::optional<spilo::Expected<Client::State>> NodeWatch::take_news() {
  const std::lock_guard lock(shared_->mutex);
  if (auto state = std::exchange(shared_->news, std::nullopt)) return std::move(*state);
  if (clock_now() - shared_->answered < nodes_lost_after) return std::nullopt;

  std::vector<std::string> reasons;
  for (const auto& [origin, problem] : shared_->problems)
    if (!problem.empty()) reasons.push_back(fmt::format("{}: {}", origin, problem));
  if (reasons.size() < shared_->wanted.size()) return std::nullopt;
  return spilo::Failure{spilo::Code::unavailable,
                        fmt::format("no node shows the cluster ({})", fmt::join(reasons, "; "))};
}

}  // namespace router
