// Turns the names of the servers into numeric addresses, because the C client would look up names
// with a blocking call. Private.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "spilo/ports/clock.hpp"
#include "zookeeper_store.hpp"

namespace spilo::zookeeper {

class News;

// Asks the name service, and remembers its answers. If it does not answer, or answers too slowly,
// the addresses from its last answer count.
class Names : public std::enable_shared_from_this<Names> {
 public:
  using Answer = std::function<void(boost::system::error_code, std::vector<std::string>)>;
  using Ask = std::function<void(const std::string& host, Answer answer)>;
  // `ask`: null for the name service of this machine.
  Names(boost::asio::any_io_executor executor, Clock& clock, Ask ask = nullptr);

  // Returns all servers that have an address, with the address in place of the name. If an address
  // is known, waits for the name service only half of the time until the deadline, so that the
  // caller has time to use the address. Error `unavailable`: no server has an address. The text has
  // the reason for each server.
  Async<std::vector<Server>> addresses_of(std::vector<Server> servers, TimePoint deadline);

 private:
  struct Name {
    std::vector<std::string> addresses;
    std::string trouble;
    bool asked = false;  // a question waits for its answer
  };
  void look_up(const std::string& host);

  boost::asio::ip::tcp::resolver resolver_;
  Clock& clock_;
  Ask ask_;
  std::shared_ptr<News> news_;  // tells of each answer
  std::map<std::string, Name> names_;
};

bool is_numeric(const std::vector<Server>& servers);      // true: no name has to be looked up
std::string to_text(const std::vector<Server>& servers);  // "10.0.0.1:2181,[::1]:2181"

// Returns the deadline for the first of `left` questions, which share the time until `deadline`.
TimePoint share_of(const Clock& clock, TimePoint deadline, std::size_t left);

// Sends a command of four letters on a connection of its own, and returns the answer. `server`: from
// addresses_of().
Async<std::string> ask_server(boost::asio::any_io_executor executor,
                              Clock& clock,
                              Server server,
                              std::string command,
                              TimePoint deadline);

// Succeeds as soon as one of the servers answers anything. `servers`: from addresses_of(). The
// question belongs to no session, so it extends none.
Async<void> hear_any(boost::asio::any_io_executor executor,
                     Clock& clock,
                     std::vector<Server> servers,
                     TimePoint deadline);

}  // namespace spilo::zookeeper
