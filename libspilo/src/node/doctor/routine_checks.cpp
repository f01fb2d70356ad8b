// What a command asks before routine work: a planned stop, or a change of the configuration.
#include <fmt/format.h>

#include "config/node_options.hpp"
#include "doctor/examination.hpp"
#include "member_logins.hpp"
#include "model/settings_by_path.hpp"
#include "pg/diagnose/server_facts.hpp"
#include "pg/diagnose/unlogged_tables.hpp"
#include "rest/body.hpp"

namespace spilo::doctor {

using namespace std::chrono_literals;
using boost::asio::awaitable;

awaitable<net::HttpResponse> Examination::answer_about_work() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto document = json::Value::object();
  if (!postgres_) co_return rest::json_reply(200, document);

  const auto stops = postgres_->planned_stops();
  document.set("stops", stops.done).set("called_off", stops.called_off);
  document.set("terminated", stops.terminated);
  const auto deadline = clock_.now() + 2s;
  const auto work = co_await postgres_->running_work(deadline);
  if (work.has_error() || !postgres_) co_return rest::json_reply(200, document);
  document.set("ddl", work->ddl).set("all", work->all);

  const auto jobs = co_await postgres_->long_jobs(deadline);
  if (jobs.has_error()) co_return rest::json_reply(200, document);
  json::Array rows;
  for (const auto& job : *jobs)
    rows.emplace_back().set("backend", job.backend).set("long_for_ms", job.long_for / 1ms);
  document.set("jobs", std::move(rows));
  co_return rest::json_reply(200, document);
}

awaitable<net::HttpResponse> Examination::answer_about_unlogged_tables() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto login = co_await find_login();
  Result<json::Value> found = Error(errc::unavailable, "PostgreSQL can't be asked");
  if (login.has_value())
    found = co_await pg::survey_unlogged_tables(clock_, *login, clock_.now() + 3s);

  auto document = json::Value::object();
  if (found.has_value())
    document.set("databases", std::move(*found));
  else
    document.set("problem", found.error().text());
  co_return rest::json_reply(200, document);
}

awaitable<net::HttpResponse> Examination::answer_about_logins() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto document = json::Value::object();
  if (!postgres_) co_return rest::json_reply(200, document);

  const auto roles = co_await postgres_->own_roles(true, clock_.now() + 1s);
  if (roles.has_value())
    document.set("routers", roles->routers).set("other_password", roles->other_password);
  if (const auto status = board_.get(); status->node && status->node->running())
    document.set("module", status->node->has_module);

  auto tries = node::refused_logins(postgres_,
                                    options_(),
                                    node::possible_upstreams(*board_.get()),
                                    node::Logins::replication,
                                    clock_.now() + 1s);
  const auto refused = co_await std::move(tries);
  auto by_server = json::Value::object();
  for (const auto& one : refused) by_server.set(one.server.str(), one.problem);
  document.set("refused", std::move(by_server));
  co_return rest::json_reply(200, document);
}

awaitable<void> Examination::check_logins(Findings* out) {
  if (!postgres_) co_return;
  auto tries = node::refused_logins(postgres_,
                                    options_(),
                                    node::possible_upstreams(*board_.get()),
                                    node::Logins::all,
                                    clock_.now() + 2s);
  const auto refused = co_await std::move(tries);
  for (const auto& one : refused)
    out->add(check::login_refused,
             fmt::format("The member could not follow {} after a restart or a failover: {}.",
                         one.server.str(),
                         one.problem),
             "Correct that, and reload the agents. Only the open connections still work.");

  const auto roles = co_await postgres_->own_roles(true, clock_.now() + 1s);
  if (roles.has_value() && !roles->other_password.empty())
    out->add(check::login_refused,
             fmt::format("The role {} has another password than the member's file. As the leader, "
                         "the member would change it.",
                         roles->other_password),
             "Give the files of all nodes and routers the same password, and reload them.");
}

awaitable<net::HttpResponse> Examination::answer_about_overrides() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto in_file = json::Value::array();
  for (const auto& setting : settings_by_path(&file_.node->postgresql.local_document))
    in_file.push(setting.first);

  auto altered = json::Value::array();
  const auto disks = co_await read_disks();
  if (disks.has_value() && (*disks)->login) {
    const auto server = co_await pg::survey_server(clock_, *(*disks)->login, clock_.now() + 2s);
    if (server.has_value())
      for (const auto& name : server->altered) altered.push(path_of_parameter(name));
  }

  auto document = json::Value::object();
  document.set("file", std::move(in_file)).set("alter_system", std::move(altered));
  co_return rest::json_reply(200, document);
}

// The findings omit the values, which can be secrets.
void Examination::check_overrides(Findings& out) const {
  const auto status = board_.get();
  if (!status->cluster || !status->cluster->config) return;

  const auto own = settings_by_path(&file_.node->postgresql.local_document);
  for (const auto& [path, value] :
       settings_by_path(status->cluster->config->document.find("postgresql")))
    if (const auto found = own.find(path); found != own.end() && found->second != value)
      out.add(check::overridden_setting,
              fmt::format("The member's file overrides {} of the cluster's configuration.", path),
              "Remove it from one of them. With spilo-setup, set it only in settings.yml.");
}

}  // namespace spilo::doctor
