// client NODE_FILE: prints the members, and switches over.
#include <cstdio>
#include <spilo/client.hpp>

int fail(const spilo::Failure& failure) {
  std::fprintf(stderr, "%s\n", failure.message.c_str());
  return 1;
}

int main(int argc, char** argv) {
  const auto client = spilo::Client::from_file(argc > 1 ? argv[1] : "");
  if (!client) return fail(client.error());
  const auto members = client->members();
  if (!members) return fail(members.error());
  for (const auto& one : *members) std::printf("%s %s\n", one.name.c_str(), one.state.c_str());
  const auto leader = client->switchover();
  if (!leader) return fail(leader.error());
  std::printf("%s leads\n", leader->c_str());
}
