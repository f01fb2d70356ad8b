// Runs the client whose outage is measured: the program spilo-writer, which writes rows all the
// time. Also reads the results of this program.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "support/child.hpp"
#include "writer.hpp"

namespace bench {

struct Outage {
  double ms = 0;  // from the old primary's last acknowledged row to the first of the new one
  std::size_t stale = 0;  // rows that the old primary acknowledged beside the new one
  std::size_t lost = 0;   // acknowledged rows that the new primary lacks
  std::chrono::system_clock::time_point began;
};

// `one`: the client gives all hosts to libpq, as an application does. `each`: it keeps a connection
// to each node. It then notices two primaries, and a frozen node does not delay it.
enum class Connections { one, each };

// The client writes rows from the construction of this object to its destruction.
class Client {
 public:
  // `program` is the path of spilo-writer, and `nodes` are connection strings.
  Client(const std::string& program,
         const std::string& directory,
         std::vector<std::string> nodes,
         Connections connections = Connections::one);

  // Waits until one node has accepted some more rows of the client, and returns that node.
  int primary();
  // Waits until other nodes than `old` have accepted some rows of the client.
  void await_successor(int old, std::chrono::seconds limit);
  // Stops the client, and returns the outage that it saw when another node replaced `old`. Throws
  // Failure if this did not happen.
  Outage outage(int old);

 private:
  void read_more();

  std::vector<std::string> nodes_;
  std::string file_;
  std::unique_ptr<spilo::test::Process> process_;
  std::string rest_;  // the beginning of a line that is not complete yet
  std::streamoff read_ = 0;
  std::vector<writer::Ack> acks_;
};

}  // namespace bench
