// Tests that the page libspilo/manual/reference/rest.md has the current line for each route.
#include "rest/routes.hpp"

#include <doctest/doctest.h>
#include <fmt/format.h>

#include <cstdlib>
#include <fstream>
#include <set>
#include <sstream>
#include <string>

using namespace spilo::rest;

namespace {

std::string caller_text(Caller caller) {
  switch (caller) {
    case Caller::anybody:
      return "all clients";
    case Caller::authorised:
      return "authorised clients";
    case Caller::member:
      return "authorised clients and members";
  }
  return "";
}

std::string lines_of_page() {
  std::string out;
  for (const auto& route : routes())
    out += fmt::format("| `{} /{}` | {} | {} | {} |\n",
                       route.method,
                       route.segment,
                       caller_text(route.caller),
                       route.answer,
                       route.statuses);
  return out;
}

}  // namespace

TEST_CASE("the page of REST paths") {
  std::ostringstream text;
  text << std::ifstream(SPILO_REST_PAGE).rdbuf();
  const std::string page = text.str();
  const std::string head = "|---|---|---|---|\n";
  const auto begin = page.find(head) + head.size();
  const auto end = page.find("<!-- end -->");
  REQUIRE(end != std::string::npos);
  REQUIRE(begin <= end);
  const std::string now = page.substr(0, begin) + lines_of_page() + page.substr(end);
  if (std::getenv("SPILO_REWRITE") != nullptr) {
    std::ofstream(SPILO_REST_PAGE) << now;
  } else {
    CHECK(page == now);
  }
}

TEST_CASE("a request finds its route by method and first segment") {
  CHECK(find_route("PATCH", "config")->action == Action::patch_config);
  CHECK(find_route("HEAD", "config")->action == Action::show_config);
  CHECK(find_route("GET", "replica")->action == Action::health_check);
  CHECK(find_route("PATCH", "restart") == nullptr);
  CHECK(find_route("POST", "mpp") == nullptr);
  std::set<std::pair<std::string_view, std::string_view>> seen;
  for (const auto& route : routes()) {
    CAPTURE(route.segment);
    CHECK(seen.emplace(route.method, route.segment).second);
    const bool is_protected = route.method != "GET" || route.segment == "doctor" ||
                              route.segment == "sessions" || route.segment == "fitness" ||
                              route.segment == "backends" || route.segment == "events" ||
                              route.segment == "work" || route.segment == "logins" ||
                              route.segment == "overrides" || route.segment == "unlogged";
    CHECK(is_protected == (route.caller != Caller::anybody));
  }
}
