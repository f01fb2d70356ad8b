// Tests the section `backup` of a node's file.
#include "backup/tool/node_backups.hpp"

#include <doctest/doctest.h>

#include "config/node_options.hpp"
#include "unit/config_texts.hpp"

namespace {

// Returns pgBackRest's configuration, or the error.
std::string conf_for_section(const std::string& section) {
  const spilo::test::Directory directory;
  const auto file =
      directory.write("n.yml", std::string(spilo::test::least) + "backup: {" + section + "}\n");
  try {
    return backup::read_node(file, {}).plan.own.conf;
  } catch (const std::runtime_error& problem) {
    return problem.what();
  }
}

}  // namespace

TEST_CASE("backup: each key reaches pgBackRest, and each mistake names its key") {
  const spilo::test::Directory secrets;
  const auto secret = secrets.write("secret", "x\r\n");
  const std::string s3 = "repository: 's3://b/p/', region: r, ";
  const std::pair<std::string, const char*> rows[] = {
      {"repository: /b/, suffix: -2", "repo1-path=/b/batman-2\n"},
      {"repository: /b, keep: 2", "type=count\nrepo1-retention-full=2\n"},
      {"repository: /b, keep_days: 9", "type=time\nrepo1-retention-full=9\n"},
      {"repository: /b, compression: lz4, processes: 7", "compress-type=lz4\nprocess-max=7\n"},
      {"repository: /b, encryption: {password_file: " + secret + "}", "cipher-pass=x\n"},
      {s3 + "suffix: -2", "repo1-path=/p/batman-2/pgbackrest\nrepo1-s3-bucket=b\n"},
      {s3 + "username: i, token: t, password_file: " + secret,
       "key=i\nrepo1-s3-key-secret=x\nrepo1-s3-token=t\n"},
      {s3 + "endpoint: 'https://m:9', path_style: false", "endpoint=m\nrepo1-s3-uri-style=host\n"},
      {s3 + "cacert: /ca", "ca-file=/ca\n"},
      {"repository: 'gs://b', keyfile: /k", "gcs-key=/k\n"},
      {"repository: 'azure://c', username: a, password: k", "account=a\nrepo1-azure-key=k\n"},
      {"repository: 'azure://c', username: a, token: t", "type=sas\nrepo1-azure-key=t\n"},
      {"repository: /b, pgbackrest: {archive-async: true}", "archive-push]\narchive-async=y\n"},
      {"repository: /b, pgbackrest: {start-fast: false}", "[global]\nstart-fast=n\n"},
      {"repository: /b, keep: 2, pgbackrest: {repo2-path: /c}", "repo2-retention-full=2\n"},
      {"repository: /b, pgbackrest: {archive-push-queue-max: 1GB}", "would drop WAL"},
      {"repository: /b, pgbackrest: {repo1-path: /c}", "has a setting of its own"},
      {"repository: /b, pgbackrest: {delta: \"y\\nexclude=base\"}", "a value of one line"},
      {"repository: /b, pgbackrest: {repo2-type: posix}", "repo2-path is not set"},
      {"repository: /b, encryption: {password: x}, pgbackrest: {repo2-path: /c}", "is encrypted"},
      {"keep: 2", "names no repository"},
      {"repository: backups", "backup.repository: must be"},
      {"repository: 's3://'", "backup.repository: must be"},
      {"repository: 's3://b'", "backup.region: is not set"},
      {s3 + "username: i", "backup.password: is not set"},
      {"repository: /b, password: x", "backup.password: does not apply"},
      {"repository: /b, schedule: nightly", "backup.schedule: must have"},
      {"repository: /b, schedule_verify: x", "backup.schedule_verify: must have"},
      {"repository: /b, verify_dir: x", "backup.verify_dir: must be"},
      {"repository: /b, schedule_diff: x", "backup.schedule_diff: must have"},
      {"repository: /b, keep: 1, keep_days: 1",
       "backup.keep_days: can't be used with backup.keep"}};
  for (const auto& [section, part] : rows) {
    const auto result = conf_for_section(section);
    CHECK_MESSAGE(result.find(part) != result.npos, result);
  }
}

TEST_CASE("backup: the section keeps the user's settings, and refuses a second archive") {
  const spilo::test::Directory directory;
  const auto node =
      directory.write("1.yml", std::string(spilo::test::least) + "backup: {repository: /b}\n");
  const auto with = [&](const std::string& parameter) {
    const auto more = directory.write("2.yml", "postgresql: {parameters: {" + parameter + "}}");
    return spilo::config::load({node, more}, {});
  };

  const auto loaded = with("archive_timeout: 60, archive_mode: on");
  REQUIRE(spilo::test::shown(loaded.problems) == "");
  CHECK(loaded.config->node->postgresql.parameters.get_int("archive_timeout") == 60);
  for (const char* other : {"archive_command: cp", "archive_library: x", "archive_mode: off"})
    CHECK_FALSE(with(other).config.has_value());
}

TEST_CASE("backup: a section `encryption` without a password is an error") {
  const spilo::test::Directory directory;
  for (const std::string section :
       {"{password: ''}", "{password: }", "{}", "", "true", "{passwort: x}"}) {
    const auto node =
        directory.write("n.yml",
                        std::string(spilo::test::least) +
                            "backup:\n  repository: /b\n  encryption: " + section + "\n");
    const auto loaded = spilo::config::load({node}, {});
    CAPTURE(section);
    CHECK_FALSE(loaded.config.has_value());
    CHECK(spilo::test::shown(loaded.problems).find("backup.encryption") != std::string::npos);
  }
}
