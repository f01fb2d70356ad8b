#include "control/base/cluster.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>

#include "control/base/command_record.hpp"
#include "control/base/counted_store.hpp"
#include "control/base/uncoded_answer.hpp"
#include "model/cluster_document.hpp"
#include "model/codec.hpp"
#include "model/fitness.hpp"
#include "net/http_peers.hpp"
#include "runtime/with_deadline.hpp"
#include "spilo/open_store.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

constexpr Duration to_log_in = 3min;  // a person may have to log in with a browser

// Advice for the user if a store or a node cannot be used.
std::string cure_for(const Error& error, bool node) {
  if (error.is(errc::denied))
    return "The credentials of the configuration are refused: check user, password and "
           "certificates.";
  if (error.is(errc::unavailable) || error.is(errc::timed_out))
    return node ? "Is the daemon running there, and is the address right?"
                : "Is the store running and reachable from here, and are its addresses in the "
                  "configuration right? Nothing was changed. A node answers without the store: "
                  "`spiloctl --node http://ADDRESS:8008 list`";
  if (error.is(errc::invalid_argument) || error.is(errc::unsupported))
    return "Correct the store's section in the configuration (-c) or the URL (-d).";
  return "Nothing was changed.";
}

// Converts one member from the answer to GET /cluster, as far as commands need it. If the member
// is the leader or a synchronous standby, this is also recorded in `view`.
Member member_from(const json::Value& item, ClusterView& view) {
  Member member;
  member.name = NodeName(item.get_string("name"));
  member.api_url = item.get_string("api_url");
  member.state = item.get_string("state");
  member.role = item.get_string("role");
  if (const auto* tags = item.find("tags")) member.tags = parse_tags(*tags);
  if (!item.get_string("host").empty()) {
    const codec::HostPort at{item.get_string("host"),
                             static_cast<int>(item.get_int("port").value_or(5432))};
    member.conn_url = "postgres://" + codec::to_text(at) + "/postgres";
  }
  if (const auto* restart = item.find("scheduled_restart")) member.scheduled_restart = *restart;
  member.pending_restart = item.get_bool("pending_restart");
  member.left = item.get_bool("left");
  member.configuration_problem = item.get_string("configuration_problem");
  member.own_history = item.get_string("own_history");
  member.sync_problem = item.get_string("sync_problem");
  member.disk_problem = item.get_string("disk_problem");
  member.zone = item.get_string("site");
  member.unfit = lacks_in(item.find("unfit"));
  if (member.role.ends_with("leader")) {
    LeaderKey leader;
    leader.holder = member.name;
    view.leader = leader;
    if (member.role == "leader") member.role = "primary";
  } else if (member.role.ends_with("standby")) {
    view.sync.voters.push_back(member.name);
    member.role = "replica";
  }
  return member;
}

}  // namespace

Cluster::Cluster(Caller& caller, const Settings& settings, const std::string& scope)
    : caller_(caller),
      scope_(scope.empty() ? settings.store.scope.str() : scope),
      settings_scope_(settings.store.scope.str()),
      login_(settings.user, settings.password) {
  if (!settings.former_password.empty())
    former_login_ = net::Login(settings.user, settings.former_password);
  net::HttpClientOptions options;
  options.tls = settings.tls;
  http_ = std::make_unique<net::HttpClient>(caller.io().get_executor(), caller.clock(), options);
  if (!settings.node_url.empty()) {
    node_url_ = settings.node_url;
    if (!node_url_.contains("://")) node_url_ = "http://" + node_url_;
    node_is_verified_ =
        node_url_.starts_with("https://") && settings.tls.verify && settings.tls.verify_host;
    where_ = "node " + node_url_;
    return;
  }
  if (scope_.empty())
    throw Stop(Exit::usage,
               "Which cluster? Name it on the command line, or put its name as `scope` into " +
                   settings.source + ".");
  StoreRequest request;
  request.options = settings.store;
  request.options.scope = Scope(scope_);
  request.must_exist = true;
  auto opened = open_store(caller.io().get_executor(), caller.clock(), request);
  if (opened.has_error())
    throw Stop(Exit::error,
               fmt::format("The store of cluster {} can't be opened: {}\n{}",
                           scope_,
                           opened.error().text(),
                           cure_for(opened.error(), false)),
               opened.error());
  where_ = opened->description;
  if (opened->log_in) {
    const auto admitted = caller.wait(opened->log_in(caller.in(to_log_in)));
    if (admitted.has_error())
      throw Stop(Exit::error,
                 fmt::format("The login to {} has failed: {}", where_, admitted.error().text()),
                 admitted.error());
  }
  if (caller.record != nullptr) opened->store = caller.record->tap(std::move(opened->store));
  owned_ = std::make_unique<CountedStore>(caller, std::move(opened->store));
  store_ = std::make_unique<ClusterStore>(*owned_, caller.clock());
}

Cluster::~Cluster() = default;

Picture Cluster::load() {
  return require(caller_.wait(read(caller_.in(to_read_a_cluster))));
}

Picture Cluster::require(Result<Picture> picture) const {
  if (picture.has_value()) return std::move(*picture);
  throw Stop(Exit::error,
             fmt::format("{} can't be read from {}: {}\n{}",
                         scope_.empty() ? std::string("The cluster") : "Cluster " + scope_,
                         where_,
                         picture.error().text(),
                         cure_for(picture.error(), store_ == nullptr)),
             picture.error());
}

Async<Picture> Cluster::read(TimePoint deadline) {
  return store_ ? read_store(deadline) : read_node(deadline);
}

Async<Picture> Cluster::read_store(TimePoint deadline) {
  Result<ClusterView> view = co_await store_->load(dcs::Freshness::linearizable, deadline);
  if (view.has_error()) co_return view.error();
  catch_ups_ = 0;
  for (const auto* list : {&view->left, &view->members})
    for (const auto& member : *list) proofs_[member.api_url] = net::proof_for(member);
  Picture picture;
  picture.document = cluster_document(*view, Scope(scope_));
  picture.view = std::move(*view);
  co_return std::move(picture);
}

Async<Picture> Cluster::read_node(TimePoint deadline) {
  Picture picture;
  Result<Answer> cluster = co_await call(node_url_, "GET", "/cluster", "", deadline);
  if (cluster.has_error()) co_return cluster.error();
  Result<json::Value> document = json::parse(cluster->body);
  if (!cluster->ok() || document.has_error() || document->find("members") == nullptr)
    co_return Error(
        errc::protocol,
        fmt::format("GET {}/cluster answered {}: {}", node_url_, cluster->status, brief(*cluster)));
  picture.document = std::move(*document);
  if (const auto* list = picture.document.find("members")->as_array())
    for (const auto& item : *list) {
      auto member = member_from(item, picture.view);
      auto& group = member.left ? picture.view.left : picture.view.members;
      group.push_back(std::move(member));
    }
  if (scope_.empty()) scope_ = picture.document.get_string("scope");

  Result<Answer> self = co_await call(node_url_, "GET", "/patroni", "", deadline);
  if (self.has_error()) co_return self.error();
  Result<json::Value> status = json::parse(self->body);
  if (status.has_value()) {
    auto id = status->get_string("database_system_identifier");
    if (!id.empty()) picture.view.initialize = id;
  }
  Result<Answer> history = co_await call(node_url_, "GET", "/history", "", deadline);
  if (history.has_error()) co_return history.error();
  picture.view.history = codec::parse_history(history->body);
  Result<Answer> config = co_await call(node_url_, "GET", "/config", "", deadline);
  if (config.has_error()) co_return config.error();
  Result<json::Value> dynamic = json::parse(config->body);
  if (config->ok() && dynamic.has_value()) picture.view.config = parse_dynamic_config(*dynamic);
  if (picture.view.leader && !picture.view.sync.voters.empty())
    picture.view.sync.leader = picture.view.leader->holder;
  co_return std::move(picture);
}

Async<void> Cluster::changed(dcs::Index seen, TimePoint deadline) {
  if (!store_) {
    co_await sleep_until(caller_.clock(), std::min(deadline, caller_.in(1s)));
    co_return Result<void>();
  }
  Result<dcs::Index> now = co_await owned_->changed_since(seen, deadline);
  if (now.has_value()) reported_ = *now;
  if (now.has_error() && !now.error().is(errc::timed_out)) {
    // The caller will read the cluster next, and that read reports the error. Wait a second first,
    // so that a broken store is not asked in a tight loop.
    co_await sleep_until(caller_.clock(), std::min(deadline, caller_.in(1s)));
  }
  co_return Result<void>();
}

bool Cluster::catch_up(Picture& picture) {
  // Writes can come faster than a terminal shows them. A read skips those that are waiting.
  constexpr int most_catch_ups = 10;
  auto& view = picture.view;
  const auto reported = std::exchange(reported_, dcs::Index{});
  if (reported <= view.index || ++catch_ups_ > most_catch_ups) return false;
  const auto written = parse_member_writes(owned_->reported_writes(view.index, reported));
  const auto stays = [&](const Member& one) {
    return !one.left && view.member(one.name) != nullptr;
  };
  if (written.empty() || !std::ranges::all_of(written, stays)) return false;

  for (const auto& one : written) *std::ranges::find(view.members, one.name, &Member::name) = one;
  view.index = reported;
  picture.document = cluster_document(view, Scope(scope_));
  return true;
}

ClusterStore& Cluster::store() {
  if (store_) return *store_;
  throw Stop(Exit::usage,
             "This verb writes to the store, and --node only shows one node's REST interface. "
             "Give the store with -c FILE or -d URL.");
}

Async<Answer> Cluster::call(std::string api_url,
                            std::string method,
                            std::string path,
                            std::string body,
                            TimePoint deadline,
                            NodeName member) {
  Result<net::Url> url = net::Url::parse(api_url);
  if (url.has_error()) co_return url.error();
  const bool changes = method != "GET";
  const bool logs_in = changes || path == "/doctor" || path == "/fitness" || path == "/sessions" ||
                       path == "/config" || path == "/events" || path == "/backends" ||
                       path == "/work" || path == "/logins" || path == "/overrides" ||
                       path == "/unlogged";
  const auto known = proofs_.find(api_url);
  net::Proof proof = known == proofs_.end() ? net::Proof::signature : known->second;
  bool withholds_password = false;
  if (logs_in && !member.empty()) {
    // Patroni's nodes ignore the header below. So compare the name before anything is changed.
    Result<Answer> self =
        co_await call(api_url,
                      "GET",
                      "/patroni",
                      "",
                      std::min<TimePoint>(deadline, caller_.in(to_tell_its_name)));
    Result<json::Value> status = json::parse(self.has_value() ? self->body : std::string());
    Answer refusal;
    refusal.status = 421;
    if (status.has_value()) refusal.body = codec::other_node(*status, member, Scope(scope_));
    if (!refusal.body.empty()) co_return std::move(refusal);
    // Without a store, only the node itself can tell that it knows no signatures. But without TLS,
    // any process can give that answer at the port of a stopped agent.
    if (!store_ && status.has_value() && status->find_path("spilo.can_sign") == nullptr) {
      withholds_password = !node_is_verified_ || !url->tls();
      if (!withholds_password) proof = net::Proof::password;
    }
  }

  const bool has_body = !body.empty();
  net::HttpRequest request(std::move(method), std::move(path), std::move(body));
  if (has_body) request.header("Content-Type", "application/json");
  if (!member.empty())
    request.header(std::string(net::member_header), fmt::format("{}/{}", scope_, member.str()));
  net::Login login;
  if (logs_in) login = login_;

  if (caller_.is_cancelled()) co_return Error(errc::cancelled);
  if (changes) caller_.count_change();
  if (changes && caller_.record != nullptr)
    request.header(std::string(events::command_header), caller_.record->header(has_store()));
  Result<net::HttpResponse> response = co_await net::request_as(
      login, proof, *http_, caller_.clock().wall_now(), *url, request, deadline);
  // During a rotation, the member may not have its new file yet.
  if (response.has_value() && response->status() == 401 && logs_in && !former_login_.empty())
    response = co_await net::request_as(
        former_login_, proof, *http_, caller_.clock().wall_now(), *url, request, deadline);
  if (response.has_error()) {
    if (changes && is_certain(response.error())) caller_.uncount_change();
    co_return response.error().because(reason_of_member(response.error()));
  }

  Answer answer;
  answer.status = response->status();
  answer.body = response->body();
  answer.reason = response->header("X-Spilo-Reason");
  const auto code = parse_reply_code(response->header(reply_code_header));
  answer.code = code ? *code : code_of_uncoded(answer);
  answer.cause = parse_reason(response->header(reply_error_header));
  if (withholds_password && answer.status == 401 && !login_.empty())
    answer.body =
        "this node knows no signatures, and --node sends a password only over verified HTTPS. Give "
        "the store with -c FILE or -d URL instead of --node";
  if (changes && !answer.ok() && !may_be_done(answer) && answer.code != ReplyCode::failed)
    caller_.uncount_change();
  co_return std::move(answer);
}

std::vector<std::string> list_clusters(Caller& caller,
                                       const Settings& settings,
                                       TimePoint deadline) {
  StoreRequest request;
  request.options = settings.store;
  request.options.scope = Scope("any");  // a store is opened for a scope, which need not exist
  request.must_exist = true;
  const auto opened = open_store(caller.io().get_executor(), caller.clock(), request);
  if (opened.has_error())
    throw Stop(Exit::error, "The store can't be opened: " + opened.error().text(), opened.error());

  Result<std::set<std::string>> names = Error(errc::unsupported, "this store has no such list");
  if (opened->clusters) names = caller.wait(opened->clusters(deadline));
  if (names.has_value()) return {names->begin(), names->end()};
  throw Stop(Exit::error,
             fmt::format("The clusters of {} can't be listed: {}\n{}",
                         opened->description,
                         names.error().text(),
                         names.error().is(errc::denied)
                             ? "The user of the store must be allowed to read the whole namespace."
                             : cure_for(names.error(), false)),
             names.error());
}

bool is_leader(const Member& member, const ClusterView& view) noexcept {
  return view.leader && view.leader->holder == member.name;
}

std::string holder(const ClusterView& view) {
  return view.leader ? view.leader->holder.str() : std::string();
}

std::string names_of(const std::vector<Member>& members) {
  std::vector<std::string> names;
  for (const auto& member : members) names.push_back(member.name.str());
  return fmt::format("{}", fmt::join(names, ", "));
}

bool has_role(const Member& member, const ClusterView& view, const std::string& role) {
  const bool primary = member.role == "primary" || member.role == "master";
  if (role.empty() || role == "any") return true;
  if (role == "leader") return is_leader(member, view);
  if (role == "primary" || role == "master") return is_leader(member, view) && primary;
  if (role == "standby-leader" || role == "standby_leader")
    return is_leader(member, view) && !primary;
  return !is_leader(member, view);  // replica, standby
}

void require_members(const Cluster& cluster, const ClusterView& view) {
  if (!view.members.empty()) return;
  const bool known = view.initialize || view.config_version != dcs::Version{};
  throw Stop(
      Exit::error,
      known ? Reason::member_unavailable : Reason::no_cluster,
      fmt::format("{} cluster doesn't have any members", cluster.name()),
      fmt::format(
          ": no node of it has reported to {}.\n{}",
          cluster.where(),
          known
              ? "Its daemons are stopped or can't write to the store: start one, or check its log."
          : cluster.is_configured()
              ? "The store has no cluster of that name: check the cluster's name "
                "and the namespace, or start its first node."
              : "The store has no cluster of that name. The first word is the "
                "cluster, members come after it: is the name right?"));
}

std::vector<Member> select_members(const Cluster& cluster,
                                   const ClusterView& view,
                                   const std::string& role,
                                   const std::vector<std::string>& names) {
  require_members(cluster, view);
  std::vector<Member> candidates;
  for (const auto& member : view.members)
    if (has_role(member, view, role)) candidates.push_back(member);
  if (candidates.empty())
    throw Stop(Exit::error,
               fmt::format("{} cluster doesn't have any members of role {}", cluster.name(), role));
  if (names.empty()) return candidates;

  std::vector<Member> selected;
  for (const auto& name : names) {
    if (!view.member(NodeName(name))) {
      std::vector<std::string> known;
      for (const auto& member : view.members) known.push_back(member.name.str());
      throw Stop(Exit::error,
                 fmt::format("{} is not a member of cluster", name),
                 fmt::format(" {}. Its members are: {}", cluster.name(), fmt::join(known, ", ")));
    }
    for (const auto& member : candidates)
      if (member.name.str() == name && !std::ranges::contains(selected, member.name, &Member::name))
        selected.push_back(member);
  }
  if (selected.empty()) throw Stop(Exit::error, fmt::format("No {} among provided members", role));
  return selected;
}

const json::Value& require_config(const Cluster& cluster, const Picture& picture) {
  if (picture.view.config) return picture.view.config->document;
  if (picture.view.unusable_config.is_object()) return picture.view.unusable_config;
  throw Stop(Exit::error,
             Reason::no_config,
             picture.view.config_version == dcs::Version{}
                 ? fmt::format("Cluster {} has no configuration in {}. Its first node writes it "
                               "when it bootstraps; are the name and the namespace right?",
                               cluster.name(),
                               cluster.where())
                 : fmt::format("The configuration of cluster {} in {} can't be used: it is no JSON "
                               "object. `edit-config --replace FILE` puts another in its place.",
                               cluster.name(),
                               cluster.where()));
}

Result<Answer> answer_of_member(Result<Answer> answer) {
  if (answer.has_value() && answer->status == 421)
    return Error(errc::unavailable, answer->body).because(Reason::member_unavailable);
  return answer;
}

bool may_be_done(const Answer& answer) {
  return answer.code == ReplyCode::in_doubt || answer.code == ReplyCode::in_progress;
}

Exit exit_of_refusal(const Caller& caller, const Answer& answer) {
  if (answer.code == ReplyCode::failed) return caller.refused(Exit::failed);
  return caller.refused(may_be_done(answer) ? Exit::unknown : Exit::refused);
}

Reason reason_of(const Answer& answer) {
  const auto reason = answer.cause ? *answer.cause : reason_of_uncoded(answer);
  if (reason == Reason::unsupported) return Reason::member_too_old;
  // The other general reasons concern the HTTP request, and not the command.
  return is_general(reason) && reason != Reason::invalid_argument ? Reason::conflict : reason;
}

Report refusal_of(Exit code, std::string text, const Answer& answer) {
  Report out{code, std::move(text), {}, reason_of(answer)};
  if (answer.code == ReplyCode::needs_certificate)
    out.advice =
        "The node requires a client certificate. Give spiloctl one in the section `ctl`: certfile "
        "and keyfile.";
  else if (out.reason == Reason::member_denied)
    out.advice =
        "The node refuses this client. Set restapi.authentication on every node, and give spiloctl "
        "the same in the section `restapi` or `ctl`. A node without it admits only its own user "
        "and root, over 127.0.0.1.";
  return out;
}

std::string brief(const Answer& answer) {
  std::string out;
  bool tag = false;
  // The title and the heading of an error page only repeat the status.
  const auto paragraph = answer.body.find("<p>");
  for (const char letter : answer.body.substr(paragraph == std::string::npos ? 0 : paragraph)) {
    if (letter == '<') tag = true;
    const bool blank = std::isspace(static_cast<unsigned char>(letter)) != 0;
    if (!tag && !(blank && (out.empty() || out.back() == ' '))) out += blank ? ' ' : letter;
    if (letter == '>') tag = false;
  }
  while (!out.empty() && out.back() == ' ') out.pop_back();
  if (out.size() > 500) out = out.substr(0, 500) + "...";
  return out.empty() ? "no text" : out;
}

}  // namespace spilo::control
