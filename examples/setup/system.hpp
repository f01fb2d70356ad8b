// Files, YAML documents, addresses and waiting. In this program a function throws
// std::runtime_error if it fails.
#pragma once

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/types.h>

#include <chrono>
#include <functional>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "common/system/failure.hpp"
#include "common/system/files.hpp"
#include "common/system/process.hpp"
#include "spilo/core/json.hpp"

namespace setup {

using common::fail;
using common::read_if_present;
using common::read_or_throw;
using common::Words;
using spilo::json::Value;
using namespace std::chrono_literals;

// Collects the reasons against a command, so that the operator sees all of them at once.
class Objections {
 public:
  template <class... Arguments>
  void add(fmt::format_string<Arguments...> text, Arguments&&... arguments) {
    lines_.push_back(fmt::format(text, std::forward<Arguments>(arguments)...));
  }
  void fail_if_any(std::string_view outcome = "nothing was changed") const;

 private:
  Words lines_;
};

struct File {
  std::string path;
  std::string content;
  std::string owner = {};  // empty: the user of this process
  mode_t mode = 0600;
};

// Replaces the file in one step, waits for the disk, and creates missing directories.
void put_file(const std::string& root, const File& file);
// A volume's `lost+found` does not count.
bool has_entries(const std::string& directory);

// Returns a mapping, which is empty for an empty text. `path` is for messages.
Value parse_mapping(std::string_view text, const std::string& path);
std::string yaml_text(std::string_view comment, const Value& document);
Value list_of(const Words& words);
Words words_at(const Value& document, std::string_view path);
std::string text_at(const Value& document, std::string_view path);
// Returns a document that has only this value, at a path such as "a.b".
Value nested(std::string_view path, const Value& value);
// Merges the value into the document at such a path. Null removes the key.
void merge_at(Value& document, std::string_view path, const Value& value);
// Drops the white space before each field.
Words split(const std::string& text, char separator);

// Returns the usual spelling of an IP address, or nothing for another text.
std::optional<std::string> ip_address(const std::string& text);
bool is_ipv6(std::string_view address);
std::string with_port(const std::string& address, int port);
// Returns the errno of an attempt to listen there, or 0.
int listen_error(const std::string& address, int port);
// Calls `use` with a connected socket, whose reads time out. Returns false without a connection.
bool with_connection(const std::string& address, int port, const std::function<void(int)>& use);
bool accepts_connections(const std::string& address, int port);
// The address from which this machine would connect there. Empty: it has no route. Sends nothing.
std::string source_address(const std::string& destination);

// Returns false if the condition is still false at the deadline.
bool await(std::chrono::steady_clock::time_point deadline, const std::function<bool()>& condition);
std::chrono::steady_clock::time_point after(std::chrono::seconds time);

void require_root();
// The services will not see the operator's variables, so the checks must not see them either.
void use_plain_environment();

// Quotes the word only if a shell needs that.
std::string shell_word(const std::string& word);

}  // namespace setup
