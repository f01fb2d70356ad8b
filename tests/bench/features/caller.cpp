// The caller of the C++ interface; interfaces.py describes its lines.
#include <unistd.h>

#include <cstdlib>
#include <iostream>
#include <spilo/client.hpp>
#include <spilo/election.hpp>

namespace {

using spilo::Client;

template <class T>
T must(spilo::Expected<T> result) {
  if (!result) {
    std::cerr << result.error().message << '\n';
    std::_Exit(1);
  }
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

template <class Item>
std::string each(const std::vector<Item>& items, std::string Item::* field) {
  std::string line;
  for (const auto& item : items) line += item.*field + ' ';
  return line;
}

void take_lock(const std::string& file, const std::string& name) {
  auto election = must(spilo::LeaderElection::open(file, name, std::to_string(::getpid())));
  must(election.start());
  must(election.wait_for_lock(std::chrono::minutes(3)));
}

void watch(const Client& client) {
  const auto watching = must(client.watch([](const spilo::Expected<Client::State>& state) {
    std::cout << each(must(state).members, &Client::Member::state) << std::endl;
  }));
  ::pause();
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  const auto client = must(Client::from_file(argv[1]));
  std::cout << std::endl;

  for (std::string verb, argument; std::cin >> verb >> argument; std::cout << std::endl) {
    if (verb == "list") {
      std::cout << each(must(client.state()).members, &Client::Member::name);
    } else if (verb == "show-config") {
      std::cout << must(client.config());
    } else if (verb == "history") {
      std::cout << each(must(client.history()), &Client::TimelineSwitch::reason);
    } else if (verb == "events") {
      std::cout << each(must(client.events()), &Client::Event::reason);
    } else if (verb == "sessions") {
      std::cout << each(must(client.sessions()).sessions, &Client::Session::application);
    } else if (verb == "version") {
      must(client.versions());
    } else if (verb == "why") {
      must(client.why());
    } else if (verb == "doctor") {
      must(client.doctor());
    } else if (verb == "edit-config") {
      must(client.patch_config(argument));
    } else if (verb == "pause") {
      must(client.pause());
      must(client.resume());
    } else if (verb == "restart") {
      must(client.restart(argument));
    } else if (verb == "switchover") {
      must(client.switchover(argument));
    } else if (verb == "reinit") {
      must(client.reinit(argument, {.force = true}));
    } else if (verb == "lock") {
      take_lock(argv[1], argument);
    } else if (verb == "watch") {
      watch(client);
    } else {
      return 2;
    }
  }
}
