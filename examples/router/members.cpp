#include "members.hpp"

#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <map>

#include "common/system/files.hpp"

namespace router {
namespace {

// The host goes into pgbouncer.ini, where other characters have a meaning.
bool has_address(const spilo::Client::Member& member) {
  const auto plain = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '.' || c == ':' || c == '-' || c == '_';
  };
  return member.port > 0 && !member.host.empty() && std::ranges::all_of(member.host, plain);
}

Member::Part part_of(const spilo::Client::Member& member) {
  if (member.role == spilo::Client::Role::leader) return Member::Part::leader;
  if (member.role == spilo::Client::Role::standby_leader) return Member::Part::standby_leader;

  const std::set<std::string> off = {"false", "0", "null", ""};
  const auto tag = member.tags.find("noloadbalance");
  const bool excluded = tag != member.tags.end() && !off.contains(tag->second);
  return member.state == "streaming" && !excluded ? Member::Part::reader : Member::Part::none;
}

}  // namespace

Members::Members(const std::string& run_dir) : path_(run_dir + "/members") {
  std::ifstream file(path_);
  Endpoint endpoint;
  for (int part = 0; file >> endpoint.host >> endpoint.port >> part;)
    members_.push_back({endpoint, static_cast<Member::Part>(part)});

  // The loop has stopped in the line before the zones.
  file.clear();
  std::string rest_of_line;
  std::getline(file, rest_of_line);
  for (auto& member : members_) std::getline(file, member.zone);
}

void Members::update(const spilo::Expected<spilo::Client::State>& state) {
  store_answers_ = bool(state);
  if (!state) return about_store_.raise(state.error().message + "; the route stays as it is");
  about_store_.clear();

  // A new Pod can get the address of a member whose key has not expired yet.
  std::map<Endpoint, Member> by_address;
  for (const auto& listed : state->members) {
    if (!has_address(listed)) continue;
    const Member member{.endpoint = {listed.host, listed.port},
                        .part = part_of(listed),
                        .zone = listed.site,
                        .timeline = static_cast<std::uint32_t>(listed.timeline)};
    auto& kept = by_address[member.endpoint];
    if (member.part >= kept.part) kept = member;
  }

  std::vector<Member> members;
  for (const auto& [endpoint, member] : by_address) members.push_back(member);
  members_ = keep_departed(members_, keep_leader(members_, std::move(members)));
  save();
}

void Members::forget_departed() {
  std::erase_if(members_,
                [](const Member& member) { return member.part == Member::Part::departed; });
  save();
}

void Members::save() try {
  if (path_.empty()) return;
  std::string text;
  for (const auto& member : members_) {
    const auto& [host, port] = member.endpoint;
    text += fmt::format("{} {} {}\n", host, port, static_cast<int>(member.part));
  }
  text += "zones follow\n";
  for (const auto& member : members_) text += member.zone.substr(0, member.zone.find('\n')) + '\n';
  if (text == saved_) return;
  common::write_or_throw(path_, text, common::unsynced);
  saved_ = std::move(text);
  about_file_.clear();
} catch (const std::runtime_error& error) {
  about_file_.raise(error.what());
}

void Members::remove_file() const {
  ::unlink(path_.c_str());
}

}  // namespace router
