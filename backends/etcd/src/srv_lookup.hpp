// Finds the SRV records that publish etcd's members. Private.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <string>
#include <vector>

#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::etcd {

struct SrvTarget {
  std::string host;
  std::uint16_t port = 0;
  std::uint16_t priority = 0;
  std::uint16_t weight = 0;
  bool operator==(const SrvTarget&) const = default;
};

// The SRV records of one name.
class SrvRecords {
 public:
  SrvRecords() = default;
  std::string name;                // "_etcd-client-ssl._tcp.example.com"
  std::vector<SrvTarget> targets;  // the best first: lowest priority, then highest weight
  bool tls = false;                // its members speak TLS
  bool peers = false;              // these are the addresses at which members speak to each other
};

// The six names under which SRV records can list etcd's members, in Patroni's order.
std::vector<SrvRecords> srv_names(const std::string& domain, const std::string& suffix);

// Returns the SRV records in a DNS answer, possibly none. Error `protocol`: the bytes are no DNS
// answer.
Result<std::vector<SrvTarget>> parse_srv_answer(const unsigned char* bytes, std::size_t size);

// Looks up the names of srv_names() in turn until one of them has records. Error `unavailable`: no
// name has records, or no name server answers. `name_server` is an IPv4 address with a port, such
// as "127.0.0.1:5300". If it is empty, the servers in /etc/resolv.conf are asked.
//
// The C library's resolver blocks, so each lookup runs in a thread of its own. The thread ends with
// the lookup and does not use the executor, so a caller can stop waiting for it at any time.
Async<SrvRecords> find_srv(boost::asio::any_io_executor executor,
                           Clock& clock,
                           std::string domain,
                           std::string suffix,
                           std::string name_server,
                           TimePoint deadline);

}  // namespace spilo::etcd
