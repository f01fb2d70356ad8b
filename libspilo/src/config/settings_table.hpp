// The settings of a node's configuration file. The checks, the bounds of numbers, the variables
// PATRONI_*, the sample configuration and the page libspilo/manual/reference/settings.md are derived from this
// table. The settings of the stores are in backends/*/settings.cpp, and those of the cluster in
// model/cluster_settings.hpp.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

namespace spilo::config {

enum class Kind {
  any,
  text,
  name,  // text; a number is read as text
  integer,
  boolean,
  list,
  texts,  // a list of texts, or one text with commas
  lines,  // a list of texts
  object,
  options,  // a list of command line options, or an object of them
};

// What libspilo does with a key whose value has the right type.
enum class Use {
  used,
  unlisted,      // used, but left out of the page: an older name, or a section of its own
  ignored,       // has no effect, and needs no warning
  not_yet,       // libspilo does not support it yet: a warning
  cluster_wide,  // has an effect only in the cluster's configuration: a warning
};

struct Key {
  std::string_view name;
  Kind kind = Kind::text;
  std::string_view initial = {};  // the default, as the page shows it
  std::string_view about = {};    // for the page; empty: the text of the key before covers this one
  Use use = Use::used;
  // The keys that this object can have. If the list is empty, the object's keys are not checked.
  std::span<const Key> below = {};
  // The bounds of a number. If both are 0, any number is valid.
  std::int64_t least = 0;
  std::int64_t most = 0;
  // False: no variable PATRONI_* or SPILO_* sets this key.
  bool variable = true;
};

// The keys of a section such as "restapi" or "restapi.authentication"; "": those of the top level.
std::span<const Key> keys_of(std::string_view section);
// The key at a path such as "log.file_size". It must be in the table.
const Key& key_at(std::string_view path);
// Returns the default in `Key::initial` without its backticks: "true" for "`true`". Empty if the
// default is described in words.
std::string_view default_value(std::string_view initial) noexcept;

}  // namespace spilo::config
