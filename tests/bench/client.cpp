#include "client.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <fstream>
#include <sstream>

#include "bench.hpp"

namespace bench {

namespace {

constexpr std::size_t enough_rows = 50;

// Joins connection strings that differ only in their ports. In a string, a later value wins.
std::string with_all_hosts(const std::vector<std::string>& nodes) {
  std::vector<std::string> ports;
  for (const auto& node : nodes)
    ports.push_back(std::to_string(std::stoi(node.substr(node.find("port=") + 5))));
  return fmt::format("{} host={} port={} target_session_attrs=read-write",
                     nodes.front(),
                     fmt::join(std::vector(nodes.size(), std::string("127.0.0.1")), ","),
                     fmt::join(ports, ","));
}

}  // namespace

Client::Client(const std::string& program,
               const std::string& directory,
               std::vector<std::string> nodes,
               Connections connections)
    : nodes_(std::move(nodes)) {
  static int count = 0;
  file_ = fmt::format("{}/acks-{}", directory, ++count);
  std::vector<std::string> command = {program, "run", "--file", file_};
  const auto wanted =
      connections == Connections::one ? std::vector{with_all_hosts(nodes_)} : nodes_;
  for (const auto& node : wanted) {
    command.emplace_back("--node");
    command.push_back(node);
  }
  process_ = std::make_unique<spilo::test::Process>(command, file_ + ".log");
}

// Reads only the lines that the client has added to its file since the last call. The file grows by
// hundreds of lines a second, and the benchmark must not take processor time from the programs that
// it measures.
void Client::read_more() {
  if (!process_->running()) throw Failure("the client has ended: " + process_->log());
  std::ifstream in(file_);
  if (!in.seekg(read_)) return;
  std::string more(std::istreambuf_iterator<char>(in), {});
  read_ += static_cast<std::streamoff>(more.size());
  rest_ += more;
  const auto complete = rest_.rfind('\n');
  if (complete == std::string::npos) return;
  std::istringstream lines(rest_.substr(0, complete + 1));
  rest_.erase(0, complete + 1);
  for (writer::Ack ack; lines >> ack;) acks_.push_back(ack);
}

int Client::primary() {
  const auto before = acks_.size();
  await("the client writes; see " + file_ + ".log", std::chrono::seconds(120), [&] {
    read_more();
    return acks_.size() >= before + enough_rows && acks_.back().node == acks_[before].node;
  });
  return acks_.back().node;
}

void Client::await_successor(int old, std::chrono::seconds limit) {
  await("another node takes the client's rows", limit, [&] {
    read_more();
    return std::count_if(acks_.begin(), acks_.end(), [old](const writer::Ack& ack) {
             return ack.node != old;
           }) >= static_cast<std::ptrdiff_t>(enough_rows);
  });
}

Outage Client::outage(int old) {
  process_->end(SIGTERM);
  writer::ReportOptions options;
  options.file = file_;
  const auto acks = writer::read_acks(options);
  const auto first = std::find_if(
      acks.begin(), acks.end(), [old](const writer::Ack& ack) { return ack.node != old; });
  if (first == acks.begin() || first == acks.end()) throw Failure("the client saw no failover");
  Outage out;
  out.ms = static_cast<double>(first->at - (first - 1)->at) / 1e6;
  out.began = std::chrono::system_clock::now() -
              std::chrono::nanoseconds(writer::now_ns() - (first - 1)->at);
  auto found = writer::examine(acks, 0);
  out.stale = found.side_by_side;
  // The old primary may be silent, so ask only the new one.
  if (!writer::find_missing(acks, {nodes_.at(static_cast<std::size_t>(first->node))}, found))
    throw Failure("no node shows the client's rows after the failover");
  out.lost = found.missing.size();
  return out;
}

}  // namespace bench
