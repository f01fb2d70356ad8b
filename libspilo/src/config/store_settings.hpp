// The settings of the stores. backends/CMakeLists.txt lists the stores of this repository, and each
// one describes its section in backends/NAME/settings.cpp. added_store.hpp adds further stores.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "readers.hpp"
#include "settings_table.hpp"

namespace spilo::config {

struct AddedStore;

struct StoreSettings {
  // The names that the store's section can have in the file. The first one is the usual name.
  std::span<const std::string_view> sections;
  std::span<const Key> keys;
  std::string_view example;      // the smallest section, such as "{path: /srv/store.db}"
  std::string_view remark = {};  // "all nodes on this machine"; shown where a store must be chosen
  // True if Patroni supports this store, too. If a file configures several stores, and Patroni
  // supports them all, the nodes use the first one in the alphabet, as Patroni does. If Patroni
  // does not support one of them, a second store is an error.
  bool in_patroni = false;
  // Reports settings that do not fit together, and writes the others to `out.own_settings`, in such
  // a form that two sections with the same meaning are equal. `out` already has the cluster's name.
  // Unknown keys and wrong types have been reported earlier, by the schema. Null: the section stays
  // as it is.
  void (*read)(const json::Value& document,
               const Section& section,
               StoreOptions& out,
               Reporter& report) = nullptr;
  // The usual port of the servers. With a port, a URL such as "etcd3://10.0.0.1:2379" stands for a
  // section that has only the key `hosts`.
  int port = 0;
  // Reads the URL of a store without a port. `place` is the part after "://". Null: the store has no
  // such URL.
  void (*from_url)(const std::string& place, StoreOptions& out) = nullptr;
  // Checks the store's files on this machine. Null: the store has no files here.
  void (*validate)(const StoreOptions& options, Reporter& report) = nullptr;
  // Add the login of a URL or of ClientOptions, and the certificates of ClientOptions, to the options
  // that a URL has given. Null: the store takes none.
  Result<void> (*set_login)(const std::string& user,
                            const std::string& password,
                            StoreOptions& out) = nullptr;
  void (*set_tls)(const TlsFiles& tls, StoreOptions& out) = nullptr;
  // The keys of `own_settings` that a reload applies. They leave the keys and the session in place.
  std::span<const std::string_view> reloadable = {};
  // OpenedStore::registry is a client of its own, so a reload replaces it.
  bool reload_replaces_registry = false;
  // The store is a file, and its URL is that file's path. A disk that hangs blocks the store's calls.
  bool is_file = false;
  // False: the store has no clock, so a lease expires only while a client watches it for a whole ttl.
  bool expires_leases = false;
  // The store's variables apply only if no other store is configured.
  bool variables_yield = false;
  // Null for a store of this repository. An added store has no `keys`: it checks its section itself.
  const AddedStore* added = nullptr;
};

// The stores of this repository, in the order of backends/CMakeLists.txt, and then the added ones.
std::span<const StoreSettings> store_settings();
// Returns the store that these options choose. Null: the program opens it (Node::use_store).
const StoreSettings* store_of(const StoreOptions& options);
// Returns the store whose section has this name, or null.
const StoreSettings* store_named(std::string_view section);
// Returns the first store that has servers, or null.
const StoreSettings* usual_store();
// Joins names for a message: "etcd3, consul or zookeeper".
std::string one_of(const std::vector<std::string>& names);

// ---- helpers for the settings of several stores ----

// Removes slashes at both ends, and replaces several slashes in a row by one.
std::string trimmed_slashes(std::string_view text);
TlsFiles read_tls(const Section& section);
void write_tls(const TlsFiles& tls, json::Value& settings);
// StoreSettings::set_tls for a store whose `hosts` are URLs.
void use_https(const TlsFiles& tls, StoreOptions& out);
json::Value json_list(const std::vector<std::string>& texts);
// Warns if certificates are configured, but the connection is not encrypted.
void warn_of_plain_text(const Section& section, std::string_view cure, Reporter& report);
// Whether one of these URLs is encrypted.
bool encrypted(const std::vector<std::string>& urls);
void check_tls_files(const StoreOptions& options, Reporter& report);

// Returns the URL of an endpoint that is written as "host:port" or as a URL. Returns nothing if the
// text is neither.
std::optional<std::string> endpoint_url(std::string_view text,
                                        std::string_view protocol,
                                        int port,
                                        std::string* username,
                                        std::string* password);

}  // namespace spilo::config
