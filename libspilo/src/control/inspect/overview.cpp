#include "control/inspect/overview.hpp"

#include <fmt/format.h>

#include <utility>

#include "control/inspect/live_roles.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

constexpr auto store_head_start = 1s;

// An agent that has not read the store since its start knows only itself.
Picture picture_of_one(const json::Value& status, const std::string& url) {
  const auto& about = *status.find("patroni");
  Picture out;
  auto& member = out.view.members.emplace_back();
  member.name = NodeName(about.get_string("name"));
  member.api_url = url;
  auto row = json::Value::object();
  row.set("name", member.name.str()).set("role", "replica");
  out.document.set("members", json::Value::array().push(std::move(row)));
  out.document.set("scope", about.get_string("scope"));
  out.document.set("store_problem", "it has not answered since this agent started");
  if (auto id = status.get_string("database_system_identifier"); !id.empty())
    out.view.initialize = std::move(id);
  return out;
}

}  // namespace

Overview::Overview(Caller& caller, Settings settings, std::string scope)
    : caller_(caller), settings_(std::move(settings)), scope_(std::move(scope)) {
  if (scope_.empty()) scope_ = settings_.store.scope.str();
  Settings of_node = settings_;
  // Scripts for patronictl rely on its failure while the store is away.
  const bool own = !caller.compat() && !scope_.empty() && scope_ == settings_.store.scope.str();
  if (of_node.node_url.empty() && own) of_node.node_url = settings_.own_node_url;
  if (!of_node.node_url.empty()) node_ = std::make_unique<Cluster>(caller, of_node, scope_);
}

Picture Overview::load() {
  outage_.clear();
  through_node_ = false;
  if (!settings_.node_url.empty()) return from_node(node_->require(read_node()), "");
  try {
    if (!store_) store_ = std::make_unique<Cluster>(caller_, settings_, scope_);
  } catch (const Stop& closed) {
    if (!node_) throw;
    auto picture = read_node();
    if (picture.has_error()) throw;
    return from_node(std::move(*picture), closed.message().substr(0, closed.message().find('\n')));
  }
  if (!node_) return store_->load();

  const auto reading = caller_.start(store_->read(caller_.in(to_read_a_cluster)));
  Result<Picture> stored = Error(errc::timed_out, "no answer within a second");
  const bool ended =
      caller_.run_until([&] { return reading->done(); }, caller_.in(store_head_start));
  if (ended) stored = reading->get();
  // Wrong credentials or settings are not an outage, and the node's answer would hide them.
  if (stored.has_value() || stored.error().is(errc::denied) ||
      stored.error().is(errc::invalid_argument))
    return store_->require(std::move(stored));
  auto picture = read_node();
  if (picture.has_error() && !reading->done())
    caller_.note(fmt::format("Waiting for the store. The node can't be asked instead: {}",
                             picture.error().text()));
  if (!ended && (picture.has_error() || reading->done())) stored = reading->get();
  if (stored.has_value() || picture.has_error()) return store_->require(std::move(stored));
  return from_node(
      std::move(*picture),
      fmt::format("The store ({}) can't be read: {}", store_->where(), stored.error().text()));
}

Result<Picture> Overview::read_node() {
  const bool only_source = !settings_.node_url.empty();
  const auto deadline = caller_.in(only_source ? to_read_a_cluster : 3s);
  auto picture = caller_.wait(node_->read(deadline));
  if (picture.has_error() && picture.error().is(errc::protocol)) {
    const auto self = caller_.wait(node_->call(node_->node_url(), "GET", "/patroni", "", deadline));
    const auto status = json::parse(self.has_value() ? self->body : std::string());
    if (status.has_value() && status->find("patroni") != nullptr)
      picture = picture_of_one(*status, node_->node_url());
  }
  if (picture.has_error() || only_source) return picture;
  if (const auto scope = picture->document.get_string("scope", scope_); scope != scope_)
    return Error(errc::unavailable, fmt::format("{} is in cluster {}", node_->where(), scope));
  return picture;
}

// `own_problem`: why this program can't read the store. Empty: it has not tried.
Picture Overview::from_node(Picture picture, const std::string& own_problem) {
  through_node_ = true;
  const auto problem = picture.document.get_string("store_problem");
  if (own_problem.empty() && problem.empty()) return picture;
  if (!own_problem.empty()) outage_ = fmt::format(" {}\n", own_problem);
  outage_ +=
      problem.empty()
          ? fmt::format(" This answer is from {}, which reaches the store.\n", node_->where())
          : fmt::format(" This answer is from {}, which does not reach the store: {}\n",
                        node_->where(),
                        problem);
  const auto live = ask_live_roles(*node_, picture.view);
  if (!problem.empty()) update_roles(picture.document, live);
  outage_ += fmt::format(" {}\n", state_of_writes(picture.view, live));
  return picture;
}

}  // namespace spilo::control
