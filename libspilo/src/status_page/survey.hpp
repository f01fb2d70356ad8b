// Asks the members about themselves, because a browser may reach only the node that served the page.
//
// Nothing runs unless update() is called. However often it is called, a member gets at most one
// question at a time, and two in each round.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "net/http.hpp"
#include "report.hpp"
#include "runtime/call_set.hpp"
#include "runtime/status_board.hpp"

namespace spilo::page {

// The survey must outlive the calls that it starts in `calls`.
class Survey {
 public:
  // Sends GET `target` to a member.
  using Get = std::function<Async<net::HttpResponse>(
      NodeName name, std::string api_url, std::string target, TimePoint deadline)>;

  Survey(Clock& clock, const StatusBoard& board, CallSet& calls, Get get)
      : clock_(clock), board_(board), calls_(calls), get_(std::move(get)) {}

  // Begins a round unless the last one is recent. Waits only briefly for a member that has a recent
  // report, so that a silent member does not delay the news of the others.
  boost::asio::awaitable<void> update();
  std::vector<Report> reports() const;  // sorted by name
  // Grows whenever reports() may have changed.
  std::uint64_t version() const noexcept { return version_; }

 private:
  struct Entry {
    Report report;
    bool asking = false;
    TimePoint asked_at{};
    TimePoint reported_at{};
    std::uint64_t newest = 0;  // number of the newest decision that the running agent has told
  };

  void begin_round();
  bool is_ready() const;
  boost::asio::awaitable<void> ask(Entry& entry);
  void take_status(Entry& entry, const Result<net::HttpResponse>& answer);
  static void take_decisions(Entry& entry, const net::HttpResponse& answer);

  Clock& clock_;
  const StatusBoard& board_;
  CallSet& calls_;
  Get get_;
  std::map<NodeName, Entry> entries_;
  TimePoint round_{};  // when the last round began
  std::uint64_t version_ = 0;
};

}  // namespace spilo::page
