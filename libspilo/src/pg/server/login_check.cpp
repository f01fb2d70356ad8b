#include "server/login_check.hpp"

#include <algorithm>
#include <chrono>

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// A login with SCRAM costs about 10 ms of CPU, nearly as much as an idle minute. A server that refuses
// a client writes to its log, so logins are rare while that log does not grow.
constexpr Duration between_quiet_logins = 15min;
constexpr Duration between_logins = 30s;
constexpr Duration between_faulty_logins = 1s;
constexpr Duration slow_login = 30s;
// A login that waits for a lock keeps its connection slot even after its client has gone.
constexpr Duration longest_login = 24h;
constexpr int faults_to_hang = 2;

// Whether the SQLSTATE is a system error, such as a missing file, or an internal error, such as
// corrupted data. A lack of resources does not count: the load would follow to the next primary.
bool is_fault_of_server(std::string_view message) {
  const auto state = sqlstate_in(message);
  return state.starts_with("58") || state.starts_with("XX");
}

// A damaged database, or a library that only the superuser loads, need not concern the applications.
// Returns a login that depends on neither.
ConnectParams independent_login(ConnectParams params) {
  const auto* database = params.find("dbname");
  params.set("dbname", database != nullptr && *database == "template1" ? "postgres" : "template1");
  params.set(
      "options",
      *params.find("options") + " -c session_preload_libraries= -c local_preload_libraries=");
  return params;
}

}  // namespace

void LoginCheck::start_if_due(const NodeView& view, const PostmasterFile& file) {
  // The first observation of a server has just logged in.
  if (state_.server != file.pid) state_ = State{.server = file.pid, .tried_at = clock_.now()};
  if (state_.waits || background_.closed() || !is_due(view)) return;

  state_.waits = true;
  state_.tried_at = clock_.now();
  background_.spawn(check(file), "check of logins");
}

bool LoginCheck::is_due(const NodeView& view) {
  if (!state_.log_size) state_.log_size = server_log_.size();

  const auto age = clock_.now() - state_.tried_at;
  const bool new_fault = state_.refusal.empty() && is_fault_of_server(view.problem);
  if (state_.faults > 0 || new_fault) return age >= between_faulty_logins;
  if (age < between_logins) return false;

  const bool quiet =
      state_.refusal.empty() && state_.log_size && state_.log_size == server_log_.size();
  return !quiet || age >= between_quiet_logins;
}

Async<void> LoginCheck::check(PostmasterFile file) {
  const auto deadline = clock_.now() + longest_login;
  const auto usual = session_.params(file, true);
  const auto opened = co_await Connection::open(clock_, usual, deadline);
  std::string refusal;
  if (opened.has_error()) refusal = opened.error().detail();
  // The server has begun to stop, or to recover from a crash. The observation shows that.
  if (sqlstate_in(refusal).starts_with("57")) refusal.clear();

  bool faulty = is_fault_of_server(refusal);
  if (faulty) {
    const auto other = independent_login(usual);
    const auto second = co_await Connection::open(clock_, other, deadline);
    faulty = second.has_error() && is_fault_of_server(second.error().detail());
  }
  if (background_.closed() || state_.server != file.pid) co_return Result<void>{};

  const bool turned = refusal.empty() != state_.refusal.empty();
  if (turned && refusal.empty()) log_.info("PostgreSQL no longer refuses new sessions");
  if (turned && !refusal.empty()) log_.warning("PostgreSQL refuses a new session: {}", refusal);

  const int faults = faulty ? std::min(state_.faults + 1, faults_to_hang) : 0;
  const bool changed = turned || faults != state_.faults;
  state_.waits = false;
  state_.tried_at = clock_.now();
  state_.log_size.reset();
  state_.refusal = std::move(refusal);
  state_.faults = faults;
  if (changed) background_.changed();
  co_return Result<void>{};
}

void LoginCheck::report(NodeView& view) const {
  if (state_.server != view.postmaster_pid) return;

  if (state_.faults == faults_to_hang) {
    view.process = NodeView::Process::hung;
    view.problem = "PostgreSQL refuses all new sessions: " + state_.refusal +
                   ". Remove the cause, and run `spiloctl restart`";
    view.configuration_problem = view.problem;
    return;
  }

  const bool slow = state_.waits && clock_.now() >= state_.tried_at + slow_login;
  // If the observation itself was refused, the view already tells why.
  if (!view.problem.empty() || (!slow && state_.refusal.empty())) return;
  if (!view.configuration_problem.empty()) view.configuration_problem += "; ";
  view.configuration_problem +=
      slow ? "new sessions of PostgreSQL wait, perhaps for a lock: see pg_locks"
           : "PostgreSQL refuses a new session: " + state_.refusal;
}

}  // namespace spilo::pg
