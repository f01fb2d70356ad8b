#include "doctor/examination.hpp"

#include <fmt/format.h>

#include "config/node_options.hpp"
#include "doctor/checks.hpp"
#include "model/fitness.hpp"
#include "pg/base/disk_work.hpp"
#include "pg/diagnose/activity.hpp"
#include "pg/routers/session_survey.hpp"
#include "rest/body.hpp"
#include "rest/target.hpp"
#include "runtime/election_facts.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::doctor {

using namespace std::chrono_literals;
using boost::asio::awaitable;

awaitable<net::HttpResponse> Examination::handle(rest::Request request) {
  const rest::Target target(request.target());
  if (request.method() == "GET" && target.first_segment() == "doctor") return answer();
  if (request.method() == "GET" && target.first_segment() == "sessions")
    return answer_about_sessions();
  if (request.method() == "GET" && target.first_segment() == "backends")
    return answer_about_backends();
  if (request.method() == "GET" && target.first_segment() == "fitness")
    return answer_about_fitness();
  if (request.method() == "GET" && target.first_segment() == "work") return answer_about_work();
  if (request.method() == "GET" && target.first_segment() == "unlogged")
    return answer_about_unlogged_tables();
  if (request.method() == "GET" && target.first_segment() == "logins") return answer_about_logins();
  if (request.method() == "GET" && target.first_segment() == "overrides")
    return answer_about_overrides();
  return api_.handle(std::move(request));
}

Async<std::shared_ptr<Examination::FromDisks>> Examination::read_disks() {
  const auto executor = co_await boost::asio::this_coro::executor;
  auto out = std::make_shared<FromDisks>();
  const int guard = guard_ ? guard_->pid() : 0;
  const auto read = [out, guard, options = options_(), counted = threads_] {
    out->machine = survey_machine(options.data_dir, guard);
    out->login = pg::survey_login(options);
    out->complete = true;
  };

  pg::DiskWork work;
  if (threads_.use_count() < 10) work = pg::start_disk_work(executor, read);
  if (!work) co_return Error(errc::unavailable, "too many examinations wait for a disk");

  const auto waited = co_await with_deadline(clock_, clock_.now() + 3s, pg::wait_for(work));
  if (waited.has_error() || !out->complete)
    co_return Error(errc::timed_out, "a disk does not answer");
  co_return out;
}

awaitable<net::HttpResponse> Examination::answer() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Findings out{file_.node->identity.node.str()};
  check_file(out, file_);

  const auto store = file_.store;  // a reload may come in the meantime
  const auto servers = co_await survey_store(clock_, store_doctor_, store, 6s);
  check_store_servers(out, servers);
  if (store_doctor_ != nullptr && store_doctor_->check != nullptr) {
    const auto status = board_.get();
    const bool has_config = status->cluster && status->cluster->config;
    store_doctor_->check(
        out, store.own_settings, servers, has_config ? &*status->cluster->config : nullptr);
  }
  const auto expiries = co_await expiring_store_certificates(clock_, store_doctor_, store, 3s);
  if (expiries.has_value())
    for (const auto& expiry : *expiries)
      out.add(check::store_certificate,
              fmt::format("The certificate of {}.", expiry),
              "Renew it on that machine. With spilo-setup, install the machine's newest bundle.");

  Result<pg::ServerFacts> server = Error(errc::unavailable, "PostgreSQL is not running");
  const auto disks = co_await read_disks();
  if (disks.has_error()) {
    server = disks.error();
    out.skip(check::machine, disks.error().text(), "Check the machine's disks.");
  } else {
    check_machine(out, file_, (*disks)->machine);
    const auto& login = (*disks)->login;
    if (login) server = co_await pg::survey_server(clock_, *login, clock_.now() + 6s);
  }

  if (server.has_value())
    check_server(out, file_.node->postgresql, *board_.get(), *server);
  else
    out.skip(check::server, server.error().text(), "Run `spiloctl why`.");
  if (server.has_value()) co_await check_fitness(&out);
  co_await check_logins(&out);
  check_overrides(out);

  auto document = json::Value::object();
  document.set("findings", findings_json(out.all));
  document.set("store_voters", store_voters_json(store_doctor_, store, servers));
  document.set("leader_probe", leader_probe_name(board_.get()->leader_probe));
  if (server.has_value()) document.set("logical_slots", logical_slots_json(*server));
  co_return rest::json_reply(200, document);
}

// The client compares the slots: see findings_of_slots().
awaitable<void> Examination::check_fitness(Findings* out) {
  if (!postgres_) co_return;
  const auto incomplete = co_await postgres_->check_fitness(clock_.now() + 4s);
  if (!postgres_) co_return;

  for (const auto& lack : postgres_->lacks())
    out->add(check::unfit,
             fmt::format("The member lacks {}.", lack),
             "Install it on the member's machine, or remove what needs it. PostgreSQL may find a "
             "new locale only after a restart.");
  if (board_.get()->holds_lock && !options_().router.username.empty())
    for (const auto& library : postgres_->unknown_to_module())
      out->add(
          check::unknown_library,
          fmt::format("The router closes each session that has used the library {}, instead of "
                      "moving it.",
                      library),
          "If its functions keep no state in a session, add it to the PostgreSQL parameter "
          "spilo.stateless_libraries.");
  if (!incomplete.empty())
    out->skip(check::unfit,
              fmt::format("The check of libraries and locales is incomplete: {}.", incomplete),
              "Repeat the command. pg_hba.conf must admit the agent's superuser to each database.");
}

// A switchover waits for this answer.
awaitable<net::HttpResponse> Examination::answer_about_fitness() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  std::string incomplete = "the agent is starting";
  if (postgres_) incomplete = co_await postgres_->check_fitness(clock_.now() + 1500ms);

  auto document = json::Value::object();
  const auto status = board_.get();
  if (postgres_ && status->node && status->cluster) {
    auto node = *status->node;
    node.lacks = postgres_->lacks();
    // A server that does not answer lists no slots.
    const bool has_slots = node.running() && node.problem.empty() && !status->holds_lock;
    document.set(
        "unfit",
        lacks_json(has_slots ? lacks_of_replica(node, *status->cluster, status->identity.tags)
                             : node.lacks));
  }
  if (!incomplete.empty()) document.set("incomplete", incomplete);
  co_return rest::json_reply(200, document);
}

Async<pg::ConnectParams> Examination::find_login() {
  const auto disks = co_await read_disks();
  if (disks.has_error()) co_return disks.error();
  if (!(*disks)->login) co_return Error(errc::unavailable, "PostgreSQL is not running");
  co_return *(*disks)->login;
}

awaitable<net::HttpResponse> Examination::answer_about_backends() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto login = co_await find_login();
  if (login.has_error()) co_return rest::text_reply(503, login.error().detail());
  const auto survey = co_await pg::survey_backends(clock_, *login, clock_.now() + 8s);
  if (survey.has_error()) co_return rest::text_reply(503, survey.error().text());
  co_return rest::json_reply(200, *survey);
}

awaitable<net::HttpResponse> Examination::answer_about_sessions() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto login = co_await find_login();
  if (login.has_error()) co_return rest::text_reply(503, login.error().detail());
  const auto survey = co_await pg::survey_sessions(clock_, *login, clock_.now() + 6s);
  if (survey.has_error()) co_return rest::text_reply(503, survey.error().text());

  auto sessions = json::Value::array();
  for (const auto& session : survey->unmovable) sessions.push(json::Value(session));
  auto document = json::Value::object();
  document.set("unmovable", std::move(sessions));
  document.set("complete", survey->complete);
  co_return rest::json_reply(200, document);
}

}  // namespace spilo::doctor
