// The configuration of one node as typed values. config/load.hpp reads it from Patroni's YAML keys
// and PATRONI_* variables.
//
// These settings exist only in libspilo, not in Patroni: the store section `sqlite: {path}`;
// `consul.hosts`; `guard: on|off`; `restapi.limits`; `<secret>_file` in place of each secret
// (password, sslpassword, keyfile_password, key_password, token); the prefix SPILO_ for variables.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "spilo/core/ids.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/log.hpp"
#include "spilo/core/time.hpp"

namespace spilo::config {

// An address to listen on or to connect to. An empty host or "*" means all addresses of the
// machine.
struct Address {
  std::string host;  // without brackets
  int port = 0;
  bool operator==(const Address&) const = default;
};
std::string to_text(const Address& address);  // "host:port", IPv6 in brackets

struct TlsFiles {  // for connections to the store, or to the REST interface of other nodes
  std::string ca_file;
  std::string cert_file;
  std::string key_file;
  std::string key_password;
  bool verify = true;
  bool operator==(const TlsFiles&) const = default;
};

// ---- the store -------------------------------------------------------------------------------
// The configuration can select any of these stores, even if a program was built without the backend
// for this store. The program reports this error only when it opens the store.

struct StoreOptions {
  std::string name_space = "service";  // without slashes at its ends; may be empty
  Scope scope;
  // The name of the store's section, such as "etcd3", and its content. A store of libspilo fills in
  // the defaults. Any other store gets its section as it is in the file.
  std::string own_section;
  json::Value own_settings;
  bool operator==(const StoreOptions&) const = default;
};

// ---- REST interface, watchdog, log, spiloctl -------------------------------------------------

enum class VerifyClient { none, optional, required };

struct RestOptions {  // `restapi`
  Address listen;
  Address connect_address;  // the address for other nodes; never a wildcard
  std::string username;     // empty: no password is needed
  std::string password;
  std::string certfile;  // empty: plain HTTP
  std::string keyfile;   // empty: the key is in certfile
  std::string keyfile_password;
  std::string cafile;
  std::string ciphers;
  VerifyClient verify_client = VerifyClient::none;
  std::vector<std::string> allowlist;  // addresses, networks (10.0.0.0/8) and host names
  bool allowlist_include_members = false;
  std::vector<std::pair<std::string, std::string>> http_extra_headers;
  std::vector<std::pair<std::string, std::string>> https_extra_headers;
  std::string server_tokens = "original";  // the Server header: original, minimal or productonly
  // Limits from the section `restapi.limits`, which exists only in libspilo.
  std::size_t body_bytes_max = 1024 * 1024;
  std::size_t connections_max = 256;
  Duration request_timeout = std::chrono::seconds(10);
  std::string former_password = {};  // applies while the passwords are rotated

  bool tls() const noexcept { return !certfile.empty(); }
  // Returns true if a password, client certificates or a list of addresses restrict the requests.
  // Otherwise all requests from other machines that change something are refused.
  bool protected_by_something() const noexcept {
    return !username.empty() || verify_client != VerifyClient::none || !allowlist.empty() ||
           allowlist_include_members;
  }
  bool operator==(const RestOptions&) const = default;
};

struct WatchdogOptions {  // `watchdog`, only in a node's own file
  enum class Mode { off, automatic, required };
  Mode mode = Mode::automatic;
  std::string device = "/dev/watchdog";
  int safety_margin_s = 5;  // -1: half of the ttl
  // Set by `driver: testing`: the device is an ordinary file that gets the commands as text.
  bool testing_driver = false;
  bool operator==(const WatchdogOptions&) const = default;
};

struct LogOptions {  // `log`
  bool json = false;
  std::string format = "%(asctime)s %(levelname)s: %(message)s";  // for lines that are not JSON
  std::string dateformat;  // for strftime(); empty: 2026-01-02 03:04:05,678
  // The fields of a JSON log line. Each pair has Patroni's name of the field and the key in the
  // line.
  std::vector<std::pair<std::string, std::string>> fields = {
      {"asctime", "asctime"}, {"levelname", "levelname"}, {"message", "message"}};
  LogLevel level = LogLevel::info;
  std::string dir;  // empty: stderr
  std::int64_t file_bytes = 25'000'000;
  int files = 4;
  int mode = 0;  // permissions of the files; 0: by the umask
  std::vector<std::pair<std::string, std::string>> static_fields;
  bool deduplicate_heartbeat_logs = false;
  bool operator==(const LogOptions&) const = default;
};

// The section `ctl`: how spiloctl and the agents connect to the nodes. If it has no credentials,
// those from `restapi` are used.
struct CtlOptions {
  TlsFiles tls;  // `insecure` means verify = false
  std::string username;
  std::string password;
  std::string former_password = {};  // applies while the passwords are rotated
  bool operator==(const CtlOptions&) const = default;
};

// The settings of the state machine and of PostgreSQL. Only the library reads them.
struct NodeOptions;

// Owns one NodeOptions, and is copied and compared like it.
class NodeOptionsPointer {
 public:
  NodeOptionsPointer();
  NodeOptionsPointer(const NodeOptionsPointer& other);
  NodeOptionsPointer& operator=(const NodeOptionsPointer& other);
  ~NodeOptionsPointer();

  NodeOptions* operator->() noexcept { return options_.get(); }
  const NodeOptions* operator->() const noexcept { return options_.get(); }
  bool operator==(const NodeOptionsPointer& other) const;

 private:
  std::unique_ptr<NodeOptions> options_;  // never null
};

struct Config {
  NodeOptionsPointer node;
  StoreOptions store;
  RestOptions restapi;
  bool guard = true;
  WatchdogOptions watchdog;
  LogOptions log;
  CtlOptions ctl;
  // The merged content of all configuration files and environment variables. It contains all
  // secrets, so never log or publish it.
  json::Value document;
  bool operator==(const Config&) const = default;
};

// The part of the configuration that spiloctl needs. Only the section of the store is required.
struct CtlConfig {
  StoreOptions store;  // the scope may be empty: then the command line must name the cluster
  CtlOptions ctl;
  // The REST interface of the node that the file describes: "http://10.0.0.1:8008". Empty: none.
  std::string node_url = {};
  bool operator==(const CtlConfig&) const = default;
};

}  // namespace spilo::config
