#include "other_view.hpp"

#include <fstream>

namespace spilo::guard {

// The status then shows one id.
bool shares_our_processes(const std::string& process) {
  std::ifstream file(process + "status");
  std::string status;
  std::getline(file, status, '\0');  // a stream iterator would throw if the process has just ended

  constexpr std::string_view key = "\nNSpid:\t";
  const auto at = status.find(key);
  const auto end = status.find('\n', at + key.size());
  return at != std::string::npos && status.find('\t', at + key.size()) >= end;
}

std::string mounted_at(const std::string& process, const std::string& path) {
  std::ifstream table(process + "mountinfo");
  std::string id, parent, device, root, place, rest, found;
  std::size_t longest = 0;
  while (table >> id >> parent >> device >> root >> place && std::getline(table, rest)) {
    if (place == "/") place.clear();
    if (root == "/") root.clear();
    if (!(path + "/").starts_with(place + "/") || place.size() < longest) continue;
    longest = place.size();
    found = device + root + path.substr(place.size());
  }
  return found;
}

}  // namespace spilo::guard
