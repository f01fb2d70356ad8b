// Tests the reader of the declarations. live_files_test.sh applies them to a server.
#include "appliance/declarations/declarations.hpp"

#include <doctest/doctest.h>

#include <string>
#include <utility>

namespace {

spilo::Result<appliance::Declarations> declared(std::string text) {
  appliance::DeclarationSource source;
  source.text = std::move(text);
  source.environment = {{"SHOP", "one"}};
  source.own_roles = {"postgres"};
  return read_declarations(source);
}

}  // namespace

TEST_CASE("declarations: names stay text, and a key that is left out is not set") {
  const auto read = declared(
      "\uFEFFroles:\r\n  on:\r\n  010: {login: no, password_variable: SHOP}\r\n"
      "databases: {a.b: {extensions: [x, {name: 'y', schema: z}], initial_sql_file: /a}}\r\n");
  REQUIRE(read.has_value());

  REQUIRE(read->roles.size() == 2);
  CHECK(read->roles[0].name == "on");
  CHECK(read->roles[0].switches.empty());
  CHECK(read->roles[1].name == "010");
  CHECK(read->roles[1].switches.at("login") == false);
  CHECK(read_password(read->roles[1]).value() == "one");

  CHECK(read->databases.at(0).name == "a.b");
  CHECK(read->databases.at(0).extensions.at(1).schema == "z");
  CHECK(read->files() == std::vector<std::string>{"/a"});

  for (const char* nothing : {"", "{}", "roles:\ndatabases: {}"})
    CHECK(declared(nothing).has_value());
}

TEST_CASE("declarations: a mistake is named") {
  const std::pair<std::string, std::string> rows[] = {
      {"role: {}", "unknown key \"role\""},
      {"roles: [a]", "roles must have the form"},
      {"roles: {a: hunter2}", "roles.a must have the form"},
      {"roles: {a: {password: hunter2}}", "the keys are password_file"},
      {"roles: {a: {password_variable: hunter2}}", "name of a variable that is set"},
      {"roles: {a: {password_variable: SHOP, password_file: /a}}", "keep one of them"},
      {"roles: {a: {password_file: a}}", "absolute path"},
      {"roles: {a: {login: maybe}}", "roles.a.login must be true or false"},
      {"roles: {a: {connection_limit: many}}", "number of connections"},
      {"roles: {a: {member_of: b}}", "must be a list"},
      {"roles: {a: {member_of: [010]}}", "put it in quotes"},
      {"roles: {postgres: {}}", "role of the agent"},
      {"roles: {\"a\\nb\": {}}", "roles.a?b needs a name"},
      {"roles: {" + std::string(64, 'a') + ": {}}", "1 to 63 bytes"},
      {"roles:\n  a:\n  a:\n", "lines 2 and 3"},
      {"databases: {a: {extensions: [{schema: b}]}}", "extensions needs a name"},
      {"databases: {a: {initial_sql: a, initial_sql_file: /a}}", "keep one of them"},
      {"databases: {postgres: {initial_sql: a}}", "would never run"},
      {"databases: {spilo_router: {}}", "uses itself"},
      {"roles: {", "is not YAML"}};
  for (const auto& row : rows) {
    CAPTURE(row.first);
    const auto read = declared(row.first);
    REQUIRE(read.has_error());

    const auto message = read.error().detail();
    CAPTURE(message);
    CHECK(message.find(row.second) != message.npos);
    CHECK(message.find("hunter2") == message.npos);
  }
}

TEST_CASE("declarations: a password file that is missing, empty or a directory sets no password") {
  appliance::DeclaredRole role;
  for (const char* file : {"/nonexistent/password", "/dev/null", "/"}) {
    role.password_file = file;
    CHECK(read_password(role).has_error());
  }
}
