// Tests of clean_values(): it removes what other tools have added to the values of variables, such
// as line ends and quotes.
#include "appliance/settings/written.hpp"

#include <doctest/doctest.h>

#include <string>

using namespace appliance;
using spilo::config::Environment;

TEST_CASE("appliance: line ends, spaces and quotes around a value") {
  struct Row {
    std::string name, given, value;
    bool doubtful = false;
  };
  const Row rows[] = {
      {"SCOPE", "demo\r", "demo"},
      {"SCOPE", " demo\t", "demo"},
      {"SCOPE", "\"demo\"", "demo"},
      {"SCOPE", " 'demo' \r\n", "demo"},
      {"SCOPE", "", ""},
      {"SCOPE", "\r\n", ""},
      {"SCOPE", "\"", "\""},
      {"SCOPE", "\"\"", ""},
      {"ETCD3_HOSTS", "'a:1','b:1'", "'a:1','b:1'"},
      {"PGPASSWORD_SUPERUSER_FILE", "\"/run/secret\"\r", "/run/secret"},
      {"SPILO_CONFIGURATION", "'{\"scope\": \"x\"}'", "{\"scope\": \"x\"}"},
      {"SPILO_CONFIGURATION", "  a: 1\n  b: 2\n", "  a: 1\n  b: 2\n"},
      // Only the line end of a secret is removed, because every other character could be a part of
      // the secret.
      {"PGPASSWORD_SUPERUSER", "secret\n", "secret"},
      {"PGPASSWORD_SUPERUSER", "a'b\"\r", "a'b\""},
      {"PGPASSWORD_SUPERUSER", "\"secret\"", "\"secret\"", true},
      {"AWS_SECRET_ACCESS_KEY", "secret ", "secret ", true},
  };
  for (const auto& row : rows) {
    CAPTURE(row.name);
    CAPTURE(row.given);
    Environment environment{{row.name, row.given}};
    const auto warnings = clean_values(environment);
    CHECK(environment[row.name] == row.value);
    REQUIRE(warnings.size() == (row.doubtful ? 1 : 0));
    if (row.doubtful) CHECK(warnings[0].starts_with(row.name + ": "));
  }
}
