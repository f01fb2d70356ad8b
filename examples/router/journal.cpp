#include "journal.hpp"

#include <span>

namespace router {
namespace {

class MetricsText {
 public:
  void begin(std::string_view name, std::string_view help, const char* type = "gauge") {
    name_ = fmt::format("spilo_router_{}", name);
    text += fmt::format("# HELP {0} {1}\n# TYPE {0} {2}\n",
                        name_,
                        help,
                        name.ends_with("_total") ? "counter" : type);
  }
  // The plus turns a bool into a number.
  void add(auto value) { text += fmt::format("{} {}\n", name_, +value); }
  void add(std::string_view label, std::string_view which, auto value) {
    text += fmt::format("{}{{{}=\"{}\"}} {}\n", name_, label, which, +value);
  }

  // `counts` has one entry for each bound, and one for the rest.
  void add_histogram(std::span<const double> bounds, std::span<const long> counts, double sum) {
    long total = 0;
    for (std::size_t at = 0; at < counts.size(); ++at)
      text += fmt::format("{}_bucket{{le=\"{}\"}} {}\n",
                          name_,
                          at < bounds.size() ? fmt::format("{}", bounds[at]) : "+Inf",
                          total += counts[at]);
    text += fmt::format("{0}_sum {1}\n{0}_count {2}\n", name_, sum, total);
  }

  std::string text;

 private:
  std::string name_;
};

using PortCounts = proxy::Counts::Port;
constexpr struct {
  const char *name, *table, *column, *help;
  long PortCounts::* in_proxy;
} pool_metrics[] = {
    {"clients_active",
     "POOLS",
     "cl_active",
     "Connected clients that do not wait.",
     &PortCounts::active},
    {"clients_waiting",
     "POOLS",
     "cl_waiting",
     "Clients that wait for a server connection.",
     &PortCounts::waiting},
    {"server_connections",
     "DATABASES",
     "current_connections",
     "Connections to PostgreSQL.",
     &PortCounts::servers},
    {"transactions_total",
     "STATS",
     "total_xact_count",
     "Transactions of clients.",
     &PortCounts::transactions},
};

}  // namespace

const char* name_of(Phase phase) {
  return std::array{"serving", "holding", "waiting", "failing"}.at(static_cast<std::size_t>(phase));
}

long total(const Rows& rows, const std::string& column) {
  long sum = 0;
  for (const auto& row : rows)
    if (row.at("database") != "pgbouncer") sum += number_in(row, column);
  return sum;
}

void Journal::record(const Routes& routes, const std::vector<Server>& servers, Time now) {
  servers_ = servers;
  const auto before = std::exchange(routes_, routes);
  const auto is_new = [](const Route& was, const Route& is) {
    return is.phase == Phase::serving && (was.phase != is.phase || was.servers != is.servers);
  };

  std::string waited;
  if (paused_since_ && !routes.write.paused()) {
    const std::chrono::duration<double> time = now - *std::exchange(paused_since_, std::nullopt);
    paused_for_ += time;
    waited = fmt::format(" after {:.2f} s", time.count());
  }
  if (is_new(before.write, routes.write))
    log_line("LOG", "writes go to " + describe(routes.write.servers) + waited);
  if (is_new(before.read, routes.read))
    log_line("LOG", "reads go to " + describe(routes.read.servers));
  if (phase() == before.write.phase) return;

  ++entered_[phase()];
  if (routes.write.paused()) paused_since_ = now;
  const auto limit = std::chrono::ceil<std::chrono::seconds>(routes.write.limit).count();
  if (phase() == Phase::holding)
    log_line(
        "LOG",
        fmt::format("the primary is about to stop; new transactions wait for at most {} s", limit));
  if (phase() == Phase::waiting)
    log_line("WARNING",
             fmt::format("no primary answers; new transactions wait for at most {} s", limit));
  if (phase() == Phase::failing)
    log_line(
        "ERROR",
        fmt::format(
            "no primary is ready after {} s, so clients are no longer held; see `spiloctl why`",
            limit));
}

std::string Journal::metrics(std::vector<Pooler>& poolers,
                             const proxy::Counts& counts,
                             bool store_answers) const {
  using enum Phase;
  MetricsText out;
  out.begin("phase", "1 for the present phase of the write port.");
  for (const auto one : {serving, holding, waiting, failing})
    out.add("phase", name_of(one), one == phase());
  out.begin("phases_total", "How often the write port has entered the phase.");
  for (const auto one : {serving, holding, waiting, failing})
    out.add("phase", name_of(one), entered_.contains(one) ? entered_.at(one) : 0);
  out.begin("paused_seconds_total", "The length of all completed holds and waits.");
  out.add(paused_for_.count());
  out.begin("store_up", "1 if the router can read the cluster from the store.");
  out.add(store_answers);

  out.begin("server_up", "1 if the server answers the router.");
  for (const auto& [member, seen] : servers_)
    out.add("server", describe({member.endpoint}), seen.status != Observation::Status::unreachable);
  out.begin("write_target", "1 for the server of the write and session ports.");
  for (const auto& server : routes_.write.servers) out.add("server", describe({server}), 1);
  out.begin("read_target", "1 for each server of the read ports.");
  for (const auto& server : routes_.read.servers) out.add("server", describe({server}), 1);

  const auto& reads = counts.reads;
  out.begin("read_late", "1 if the replica is too late for fresh reads.");
  for (const auto& [member, seen] : servers_)
    out.add("server", describe({member.endpoint}), reads.late.contains(member.endpoint));
  out.begin("reads_total", "Requests on the session read port that can take a snapshot.");
  for (const auto& [member, seen] : servers_) {
    const auto found = reads.by_server.find(member.endpoint);
    out.add(
        "server", describe({member.endpoint}), found == reads.by_server.end() ? 0 : found->second);
  }
  out.begin("read_wait_seconds", "How long such requests waited for a fresh server.", "histogram");
  out.add_histogram(reads.bounds, reads.waits, reads.seconds);

  out.begin("pgbouncer_up", "1 if the PgBouncer of the port runs; always 1 for a session port.");
  for (const auto& [service, port] : counts.ports) out.add("port", name_of(service), 1);
  for (const auto& pooler : poolers) out.add("port", name_of(pooler.service()), pooler.runs());
  for (const auto& metric : pool_metrics) {
    out.begin(metric.name, metric.help);
    for (auto& pooler : poolers)
      out.add("port", name_of(pooler.service()), total(pooler.show(metric.table), metric.column));
    for (const auto& [service, port] : counts.ports)
      out.add("port", name_of(service), port.*metric.in_proxy);
  }

  out.begin("sessions_moved_total", "Sessions that have gone on with another server connection.");
  for (const auto& [service, port] : counts.ports) out.add("port", name_of(service), port.moved);
  out.begin("sessions_sleeping", "Idle sessions that have given up their server connection.");
  for (const auto& [service, port] : counts.ports) out.add("port", name_of(service), port.sleeping);
  out.begin("interrupted_requests_total", "Requests that have lost their server, by outcome.");
  for (std::size_t outcome = 0; outcome < counts.interrupted.size(); ++outcome)
    out.add("outcome", counts.outcome_labels.at(outcome), counts.interrupted.at(outcome));
  out.begin("replays_total", "Open transactions that have lost their server, by outcome.");
  for (std::size_t outcome = 0; outcome < counts.replays.size(); ++outcome)
    out.add("outcome", proxy::replay_texts.at(outcome).label, counts.replays.at(outcome));
  out.begin("sessions_closed_total", "Sessions that the router has closed instead of moving them.");
  for (std::size_t reason = 0; reason < counts.closed.size(); ++reason)
    out.add("reason", proxy::reason_texts.at(reason).label, counts.closed.at(reason));
  return out.text;
}

}  // namespace router
