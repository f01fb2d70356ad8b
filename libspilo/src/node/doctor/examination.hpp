// Answers the requests that examine this node, such as GET /doctor, and passes all others on.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>

#include "guard/process_guard.hpp"
#include "machine_facts.hpp"
#include "model/doctor.hpp"
#include "pg/base/connection.hpp"
#include "pg/controller.hpp"
#include "ports/store_doctor.hpp"
#include "rest/http_server.hpp"
#include "runtime/status_board.hpp"
#include "spilo/config/config.hpp"

namespace spilo::doctor {

class Examination final : public rest::HttpHandler {
 public:
  Examination(Clock& clock,
              const config::Config& file,
              const StoreDoctor* store_doctor,
              const StatusBoard& board,
              const std::optional<ProcessGuard>& guard,
              const std::unique_ptr<pg::PgController>& postgres,
              std::function<pg::PgOptions()> options,
              rest::HttpHandler& api)
      : clock_(clock),
        file_(file),
        store_doctor_(store_doctor),
        board_(board),
        guard_(guard),
        postgres_(postgres),
        options_(std::move(options)),
        api_(api) {}

  // The REST interface admits only the clients to these paths that may change the cluster.
  boost::asio::awaitable<net::HttpResponse> admit(rest::Request head) override {
    return api_.admit(std::move(head));
  }
  boost::asio::awaitable<net::HttpResponse> handle(rest::Request request) override;

 private:
  struct FromDisks {
    MachineFacts machine;
    std::optional<pg::ConnectParams> login;
    std::atomic<bool> complete = false;
  };
  Async<std::shared_ptr<FromDisks>> read_disks();
  Async<pg::ConnectParams> find_login();
  boost::asio::awaitable<net::HttpResponse> answer();
  boost::asio::awaitable<net::HttpResponse> answer_about_sessions();
  boost::asio::awaitable<net::HttpResponse> answer_about_backends();
  boost::asio::awaitable<net::HttpResponse> answer_about_fitness();
  boost::asio::awaitable<void> check_fitness(Findings* out);

  // ---- routine_checks.cpp ----
  boost::asio::awaitable<net::HttpResponse> answer_about_work();
  boost::asio::awaitable<net::HttpResponse> answer_about_unlogged_tables();
  boost::asio::awaitable<net::HttpResponse> answer_about_logins();
  boost::asio::awaitable<net::HttpResponse> answer_about_overrides();
  boost::asio::awaitable<void> check_logins(Findings* out);
  void check_overrides(Findings& out) const;

  Clock& clock_;
  const config::Config& file_;
  const StoreDoctor* store_doctor_;  // may be null
  const StatusBoard& board_;
  const std::optional<ProcessGuard>& guard_;
  const std::unique_ptr<pg::PgController>& postgres_;
  std::function<pg::PgOptions()> options_;  // with the passwords that apply now
  rest::HttpHandler& api_;
  // Each thread has a copy, so that threads do not pile up while a disk hangs.
  std::shared_ptr<char> threads_ = std::make_shared<char>();
};

}  // namespace spilo::doctor
