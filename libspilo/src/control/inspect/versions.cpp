#include "control/inspect/versions.hpp"

#include "control/base/member_word.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

std::vector<MemberSoftware> ask_versions(Cluster& cluster, const std::vector<Member>& members) {
  const auto answers = ask_all(cluster, members, "/patroni", 3s);
  std::vector<MemberSoftware> out;
  for (std::size_t i = 0; i < members.size(); ++i) {
    auto& one = out.emplace_back();
    one.member = members[i].name.str();
    const auto status = status_in(answers[i]);
    const auto* about = status.find("patroni");
    if (about == nullptr) {
      one.problem = answers[i].has_error() ? answers[i].error().text() : brief(*answers[i]);
      continue;
    }

    one.patroni = about->get_string("version");
    one.postgres = static_cast<int>(status.get_int("server_version").value_or(0));
    if (const auto* own = status.find("spilo")) one.libspilo = own->get_string("version");
  }
  return out;
}

}  // namespace spilo::control
