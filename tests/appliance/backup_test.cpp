// Table tests of backups: the pgBackRest configuration that results from the environment variables,
// and the choice of the next backup.
#include "appliance/settings/backup_variables.hpp"

#include <doctest/doctest.h>

#include <string>
#include <vector>

#include "backup/engine/catalog.hpp"
#include "backup/engine/inspection.hpp"
#include "model/codec.hpp"
#include "support/text.hpp"

using namespace appliance;
using namespace backup;
using spilo::config::Environment;
using spilo::test::joined;

namespace {

Server server() {
  Server out;
  out.scope = "demo";
  out.run_dir = "/run";
  out.data_dir = "/data";
  out.port = "5432";
  out.socket_dir = "/run";
  out.user = "postgres";
  out.major = 15;
  return out;
}

std::string at(const BackupSettings& settings, const std::string& key) {
  for (const auto& row : settings.rows)
    if (row.key == key) return row.value.scalar_text();
  return "(none)";
}

spilo::WallTime time_of(const char* text) {
  const auto out = spilo::codec::parse_wall_time(text);
  REQUIRE(out);
  return *out;
}

const Environment s3 = {{"WAL_S3_BUCKET", "b"},
                        {"AWS_REGION", "eu-west-1"},
                        {"AWS_ACCESS_KEY_ID", "id"},
                        {"AWS_SECRET_ACCESS_KEY", "k=1#"}};

Environment with(Environment base, const Environment& more) {
  for (const auto& [name, value] : more) base[name] = value;
  return base;
}

}  // namespace

TEST_CASE("appliance: a repository, and lines of pgBackRest's configuration") {
  struct Row {
    Environment given;
    std::vector<std::string> lines;
  };
  const std::vector<Row> rows = {
      {{{"BACKUP_DIRECTORY", "/backups/"}},
       {"repo1-path=/backups/demo",
        "repo1-retention-full=5",
        "pg1-path=/data",
        "resume=n",
        "expire-auto=n"}},
      {{{"BACKUP_DIRECTORY", "/b"}, {"NAMESPACE", "/prod/"}}, {"repo1-path=/b/prod-demo"}},
      {{{"BACKUP_DIRECTORY", "/b"}, {"NAMESPACE", "prod"}, {"WAL_BUCKET_SCOPE_PREFIX", ""}},
       {"repo1-path=/b/demo"}},
      {with(s3, {{"AWS_REGION", "cn-north-1"}}),
       {"repo1-s3-endpoint=s3.cn-north-1.amazonaws.com.cn"}},
      {with(s3,
            {{"AWS_REGION", ""}, {"AWS_ENDPOINT", "https://h"}, {"WAL_S3_BUCKET", "eu-west-2-b"}}),
       {"repo1-s3-region=eu-west-2", "repo1-s3-endpoint=h"}},
      {with(s3, {{"AWS_REGION", ""}, {"AWS_ENDPOINT", "https://s3.eu-west-3.amazonaws.com"}}),
       {"repo1-s3-region=eu-west-3"}},
      {{{"BACKUP_DIRECTORY", "/b"}, {"WAL_BUCKET_SCOPE_SUFFIX", "/uid"}},
       {"repo1-path=/b/demo/uid"}},
      {{{"BACKUP_DIRECTORY", "/b"}, {"BACKUP_PASSPHRASE", "p w"}},
       {"repo1-cipher-type=aes-256-cbc", "repo1-cipher-pass=p w"}},
      {{{"BACKUP_DIRECTORY", "/b"}, {"BACKUP_NUM_TO_RETAIN", "0"}},
       {"repo1-retention-full-type=count", "repo1-retention-full=9999999"}},
      {{{"BACKUP_DIRECTORY", "/b"}, {"BACKUP_DAYS_TO_RETAIN", "30"}},
       {"repo1-retention-full-type=time", "repo1-retention-full=30"}},
      {s3,
       {"repo1-type=s3",
        "repo1-s3-bucket=b",
        "repo1-path=/spilo/demo/pgbackrest",
        "repo1-s3-endpoint=s3.eu-west-1.amazonaws.com",
        "repo1-s3-uri-style=host",
        "repo1-s3-key-secret=k=1#"}},
      {with(s3, {{"AWS_ENDPOINT", "https://minio:9000/"}, {"AWS_REGION", ""}}),
       {"repo1-s3-endpoint=minio",
        "repo1-storage-port=9000",
        "repo1-s3-region=us-east-1",
        "repo1-s3-uri-style=path"}},
      {with(s3, {{"AWS_REGION", ""}, {"WAL_S3_BUCKET", "wal-eu-central-1-prod"}}),
       {"repo1-s3-region=eu-central-1", "repo1-s3-endpoint=s3.eu-central-1.amazonaws.com"}},
      {with(s3, {{"WALE_S3_ENDPOINT", "https+path://minio:9000"}}),
       {"repo1-s3-endpoint=minio", "repo1-s3-uri-style=path"}},
      {with(s3, {{"AWS_ACCESS_KEY_ID", ""}, {"AWS_SECRET_ACCESS_KEY", ""}}),
       {"repo1-s3-key-type=auto"}},
      {with(s3, {{"AWS_ACCESS_KEY_ID", ""}, {"AWS_SECRET_ACCESS_KEY", ""}, {"AWS_ROLE_ARN", "r"}}),
       {"repo1-s3-key-type=web-id"}},
      {{{"BACKUP_DIRECTORY", "/b"},
        {"WALG_COMPRESSION_METHOD", "lz4"},
        {"WALG_UPLOAD_CONCURRENCY", "3"},
        {"WALG_DOWNLOAD_CONCURRENCY", "7"}},
       {"compress-type=lz4", "process-max=3", "[global:restore]\nprocess-max=7"}},
      {with(s3, {{"WALG_S3_PREFIX", "s3://c/x/y/"}}),
       {"repo1-s3-bucket=c", "repo1-path=/x/y/pgbackrest"}},
      {{{"WAL_GS_BUCKET", "b"}, {"GOOGLE_APPLICATION_CREDENTIALS", "/k.json"}},
       {"repo1-type=gcs", "repo1-gcs-bucket=b", "repo1-gcs-key=/k.json"}},
      {{{"WALG_AZ_PREFIX", "azure://c/x"},
        {"AZURE_STORAGE_ACCOUNT", "a"},
        {"AZURE_STORAGE_SAS_TOKEN", "?sig"}},
       {"repo1-type=azure",
        "repo1-azure-container=c",
        "repo1-azure-key-type=sas",
        "repo1-azure-key=sig"}},
  };
  for (const auto& row : rows) {
    const auto result = make_backups(row.given, server());
    CAPTURE(result.backups.own.conf);
    CHECK(joined(result.errors) == "");
    for (const auto& line : row.lines) {
      CAPTURE(line);
      CHECK(result.backups.own.conf.find("\n" + line + "\n") != std::string::npos);
    }
  }
}

TEST_CASE("appliance: mistakes about backups and clones stop the start") {
  const Environment own = {{"BACKUP_DIRECTORY", "/b"}};
  const Environment clone =
      with(own, {{"CLONE_METHOD", "CLONE_WITH_PGBACKREST"}, {"CLONE_SCOPE", "old"}});
  struct Row {
    Environment given;
    std::string variable;
  };
  const std::vector<Row> rows = {
      {{{"BACKUP_DIRECTORY", "b"}}, "BACKUP_DIRECTORY"},
      {with(s3, {{"BACKUP_DIRECTORY", "/b"}}), "WAL_S3_BUCKET"},
      {with(s3, {{"AWS_REGION", ""}}), "AWS_REGION"},
      {with(s3, {{"AWS_SECRET_ACCESS_KEY", ""}}), "AWS_SECRET_ACCESS_KEY"},
      {with(s3, {{"AWS_ENDPOINT", "http://minio:9000"}}), "AWS_ENDPOINT"},
      {with(s3, {{"AWS_SECRET_ACCESS_KEY", "a\nrepo1-path=/"}}), "AWS_SECRET_ACCESS_KEY"},
      {{{"WALG_AZ_PREFIX", "azure://c"}, {"AZURE_STORAGE_ACCESS_KEY", "k"}},
       "AZURE_STORAGE_ACCOUNT"},
      {with(own, {{"BACKUP_SCHEDULE", "daily"}}), "BACKUP_SCHEDULE"},
      {with(own, {{"BACKUP_SCHEDULE", "0 1 31 2 *"}}), "BACKUP_SCHEDULE"},
      {with(own, {{"BACKUP_SCHEDULE_VERIFY", "@reboot"}}), "BACKUP_SCHEDULE_VERIFY"},
      {with(own, {{"BACKUP_VERIFY_DIR", "/data/x"}}), "BACKUP_VERIFY_DIR"},
      {with(own, {{"BACKUP_NUM_TO_RETAIN", "few"}}), "BACKUP_NUM_TO_RETAIN"},
      {with(own, {{"BACKUP_NUM_TO_RETAIN", "3"}, {"BACKUP_DAYS_TO_RETAIN", "3"}}),
       "BACKUP_DAYS_TO_RETAIN"},
      {with(own, {{"WALG_LIBSODIUM_KEY", "k"}}), "WALG_LIBSODIUM_KEY"},
      {with(own, {{"WALG_GPG_KEY_ID", "k"}}), "WALG_GPG_KEY_ID"},
      {with(own, {{"PGBACKREST_REPO1_CIPHER_PASS", "k"}}), "PGBACKREST_REPO1_CIPHER_PASS"},
      {{{"PGBACKREST_REPO1_BUNDLE", "n"}}, "PGBACKREST_REPO1_BUNDLE"},
      {with(clone, {{"CLONE_PGBACKREST_REPO1_PATH", "/c"}}), "CLONE_PGBACKREST_REPO1_PATH"},
      {with(clone, {{"CLONE_METHOD", ""}}), "CLONE_SCOPE"},
      {with(clone, {{"CLONE_METHOD", "COPY"}}), "CLONE_METHOD"},
      {with(clone, {{"BACKUP_DIRECTORY", ""}}), "CLONE_METHOD"},
      {with(clone, {{"CLONE_SCOPE", ""}}), "CLONE_SCOPE"},
      {with(clone, {{"CLONE_TARGET_TIME", "2026-05-06 07:08:09"}}), "CLONE_TARGET_TIME"},
      {with(clone, {{"CLONE_TARGET_TIME", "yesterday+00"}}), "CLONE_TARGET_TIME"},
      // The clone is refused, because it would archive into the repository of its source cluster.
      {with(clone, {{"CLONE_SCOPE", "demo"}}), "CLONE_SCOPE"},
  };
  for (const auto& row : rows) {
    const auto result = make_backups(row.given, server());
    CAPTURE(row.variable);
    CAPTURE(joined(result.errors));
    REQUIRE(result.errors.size() == 1);
    CHECK(result.errors[0].starts_with(row.variable + ": "));
  }
}

TEST_CASE("appliance: the source of a clone is described like the cluster's own repository") {
  const Environment clone = {{"BACKUP_DIRECTORY", "/b"},
                             {"CLONE_METHOD", "CLONE_WITH_PGBACKREST"},
                             {"CLONE_SCOPE", "old"},
                             {"CLONE_TARGET_TIME", "2026-05-06T07:08:09.123456Z"}};
  const auto same = make_backups(clone, server());
  CHECK(joined(same.errors) == "");
  CHECK(same.backups.source.address == "/b/old");
  CHECK(same.backups.own.address == "/b/demo");
  CHECK(at(same, "bootstrap.method") == "clone");
  CHECK(at(same, "bootstrap.clone.config") == "/run/clone.conf");
  CHECK(at(same, "bootstrap.clone.time") == "2026-05-06T07:08:09.123456Z");
  // A clone may have the same name as its source cluster if it archives into another directory.
  const auto moved = with(clone, {{"CLONE_SCOPE", "demo"}, {"WAL_BUCKET_SCOPE_SUFFIX", "-2"}});
  const auto again = make_backups(with(moved, {{"CLONE_WAL_BUCKET_SCOPE_SUFFIX", ""}}), server());
  CHECK(joined(again.errors) == "");
  CHECK(again.backups.source.address == "/b/demo");
  CHECK(again.backups.own.address == "/b/demo-2");
  CHECK(at(again, "bootstrap.clone.unclear") == "(none)");
  // Without the suffix of the source, the clone could begin with backups that are too old.
  CHECK(at(make_backups(moved, server()), "bootstrap.clone.unclear") == "yes");

  const auto other = make_backups(with(clone,
                                       {{"CLONE_METHOD", "CLONE_WITH_WALE"},
                                        {"CLONE_WAL_S3_BUCKET", "c"},
                                        {"CLONE_AWS_REGION", "r"},
                                        {"CLONE_AWS_ACCESS_KEY_ID", "id"},
                                        {"CLONE_AWS_SECRET_ACCESS_KEY", "it's"}}),
                                  server());
  CHECK(joined(other.errors) == "");
  CHECK(other.backups.source.address == "s3://c/spilo/old/pgbackrest");
  const auto& walg = other.backups.source_variables;
  CHECK(walg.find("export AWS_SECRET_ACCESS_KEY='it'\\''s'\n") != std::string::npos);
  CHECK(walg.find("export WALG_S3_PREFIX='s3://c/spilo/old/wal/15'\n") != std::string::npos);
}

TEST_CASE("appliance: with NAMESPACE=default, each tool finds the backups that it has made") {
  const auto backups = make_backups({{"BACKUP_DIRECTORY", "/b"},
                                     {"NAMESPACE", "default"},
                                     {"CLONE_METHOD", "CLONE_WITH_WALG"},
                                     {"CLONE_SCOPE", "old"},
                                     {"CLONE_WAL_GS_BUCKET", "g"}},
                                    server())
                           .backups;
  CHECK(backups.own.address == "/b/default-demo");
  CHECK(backups.source.address == "gcs://g/spilo/default-old/pgbackrest");
  CHECK(backups.source_variables.find("'gs://g/spilo/old/wal/15'") != std::string::npos);
}

TEST_CASE("appliance: the tools get the variables of the source, not those of this cluster") {
  const auto clone = with(s3, {{"CLONE_METHOD", "CLONE_WITH_WALG"}, {"CLONE_SCOPE", "old"}});
  const auto has = [](const std::string& text, const char* part) {
    return text.find(part) != text.npos;
  };
  const auto role = make_backups(with(clone,
                                      {{"CLONE_METHOD", "CLONE_WITH_PGBACKREST"},
                                       {"CLONE_AWS_ROLE_ARN", "r"},
                                       {"AWS_WEB_IDENTITY_TOKEN_FILE", "/t"}}),
                                 server())
                        .backups;
  CHECK(has(role.source.conf, "repo1-s3-key-type=web-id\n"));
  CHECK(has(role.own.conf, "repo1-s3-key=id\n"));
  for (const char* line : {"AWS_ROLE_ARN='r'", "TOKEN_FILE='/t'", "unset AWS_ACCESS_KEY_ID"})
    CHECK(has(role.source_variables, line));

  const auto walg = make_backups(with(clone,
                                      {{"WALG_S3_PREFIX", "s3://own"},
                                       {"CLONE_WAL_GS_BUCKET", "g"},
                                       {"CLONE_GCS_ENCRYPTION_KEY", "k"},
                                       {"https_proxy", "p"}}),
                                 server())
                        .backups.source_variables;
  CHECK_FALSE(has(walg, "s3://own"));
  for (const char* line : {"export GCS_ENCRYPTION_KEY='k'", "export https_proxy='p'"})
    CHECK(has(walg, line));
  CHECK(has(make_backups(with(clone, {{"CLONE_WALE_S3_ENDPOINT", "https+path://h:1"}}), server())
                .backups.source_variables,
            "export AWS_ENDPOINT='https://h:1'"));
}

TEST_CASE("appliance: a repository gets test restores unless they are switched off") {
  CHECK(make_backups(s3, server()).backups.verify);
  CHECK_FALSE(make_backups({}, server()).backups.verify);
  const auto off = make_backups(with(s3, {{"BACKUP_SCHEDULE_VERIFY", "off"}}), server());
  CHECK(off.errors.empty());
  CHECK_FALSE(off.backups.verify);
}

TEST_CASE("appliance: which backup is due follows from the repository alone") {
  const auto settings = make_backups({{"BACKUP_DIRECTORY", "/b"},
                                      {"BACKUP_SCHEDULE", "0 1 * * 0"},
                                      {"BACKUP_SCHEDULE_DIFF", "0 1 * * *"},
                                      {"BACKUP_SCHEDULE_INCR", "0 * * * *"}},
                                     server());
  const auto& plan = settings.backups;
  const auto made = [](const char* type, const char* start) {
    Backup out;
    out.type = type;
    out.start = time_of(start).time_since_epoch() / std::chrono::seconds(1);
    out.stop = out.start + 60;
    return out;
  };
  const auto now = time_of("2026-05-06 12:30:00Z");  // a Wednesday
  Catalog catalog;
  CHECK(due_backup(plan, catalog, now) == "full");
  catalog.backups = {made("full", "2026-04-30 01:00:05Z")};
  CHECK(due_backup(plan, catalog, now) == "full");
  CHECK(backups_are_late(plan, catalog, now));
  catalog.backups = {made("full", "2026-05-03 01:00:05Z")};
  CHECK(due_backup(plan, catalog, now) == "diff");
  catalog.backups.push_back(made("diff", "2026-05-06 01:00:05Z"));
  CHECK(due_backup(plan, catalog, now) == "incr");
  catalog.backups.push_back(made("incr", "2026-05-06 11:00:05Z"));
  CHECK(due_backup(plan, catalog, now) == "incr");
  CHECK_FALSE(backups_are_late(plan, catalog, now));
  catalog.backups.push_back(made("incr", "2026-05-06 12:00:05Z"));
  CHECK(due_backup(plan, catalog, now) == "");
  // The latest backup has a date in the future, because the clock was wrong for a while. Such a
  // backup must be ignored.
  catalog.backups = {made("full", "2026-05-03 01:00:05Z"), made("incr", "2027-05-06 12:00:05Z")};
  CHECK(due_backup(plan, catalog, now) == "diff");
  CHECK(backups_are_late(plan, catalog, now));
  catalog.backups = {made("full", "2027-05-03 01:00:05Z")};
  CHECK(due_backup(plan, catalog, now) == "full");

  catalog.backups = {made("full", "2026-05-03 01:00:05Z"),
                     made("diff", "2026-05-06 01:00:05Z"),
                     made("incr", "2026-05-06 11:00:05Z")};
  CHECK(backup_before(catalog, time_of("2026-05-01 00:00:00Z")) == nullptr);
  REQUIRE(backup_before(catalog, now) != nullptr);
  const auto first_end = spilo::WallTime(std::chrono::seconds(catalog.backups.front().stop));
  CHECK(backup_before(catalog, first_end + std::chrono::milliseconds(999)) == nullptr);
  CHECK(backup_before(catalog, first_end + std::chrono::seconds(1)) == &catalog.backups.front());
  CHECK(backup_before(catalog, time_of("2026-05-06 11:01:00Z"))->type == "diff");
}

TEST_CASE("appliance: the first backup waits for the copies of the replicas") {
  using namespace std::chrono_literals;
  Catalog catalog;
  CHECK(first_backup_waits(catalog, 1s, false));
  CHECK_FALSE(first_backup_waits(catalog, 5s, false));
  CHECK(first_backup_waits(catalog, 30s, true));
  CHECK_FALSE(first_backup_waits(catalog, 60s, true));
  catalog.backups.emplace_back();
  CHECK_FALSE(first_backup_waits(catalog, 1s, true));
}

TEST_CASE("appliance: the WAL of earlier leaders that a restore needs") {
  struct Row {
    const char* first;  // segment of the backup
    const char* history;
    std::string needed;
  };
  const Row rows[] = {
      {"000000010000000000000002", "", ""},
      {"000000010000000000000002",
       "1\t0/5000100\tno recovery target specified\n",
       "000000010000000000000002\n000000010000000000000003\n000000010000000000000004\n"},
      {"000000010000000000000002",
       "1\t0/5000000\tat the beginning of a segment\n",
       "000000010000000000000002\n000000010000000000000003\n000000010000000000000004\n"},
      {"0000000100000000000000FF", "1\t1/100\tx\n", "0000000100000000000000FF\n"},
      // The leader changed in the same WAL segment in which the backup had begun. So the earlier
      // leader completed no segment after the beginning of the backup.
      {"000000010000000000000005", "1\t0/5000100\tx\n", ""},
      {"000000020000000000000005", "1\t0/5000100\tx\n", ""},
      {"000000010000000000000004",
       "1\t0/5000100\tx\n\n2\t0/5000900\tx\n3\t0/7000000\tx\n",
       "000000010000000000000004\n000000030000000000000005\n000000030000000000000006\n"},
      {"", "1\t0/5000100\tx\n", ""},
      {"000000010000000000000002", "no history\n1 x\n", ""},
  };
  for (const auto& row : rows) {
    CAPTURE(row.first);
    CAPTURE(row.history);
    Backup backup;
    backup.first_wal = row.first;
    CHECK(joined(wal_of_earlier_leaders(backup, row.history, 16 << 20)) == row.needed);
  }
}

TEST_CASE("appliance: a backup that ends on an abandoned timeline") {
  Backup backup;
  backup.first_wal = "000000020000000000000005";
  backup.stop_lsn = "0/5000200";
  CHECK_FALSE(is_on_abandoned_timeline(backup, "00000002", "1\t0/3000000\tx\n"));
  CHECK_FALSE(is_on_abandoned_timeline(backup, "00000003", "1\t0/3000000\tx\n2\t0/5000200\tx\n"));
  CHECK(is_on_abandoned_timeline(backup, "00000003", "1\t0/3000000\tx\n2\t0/5000100\tx\n"));
  CHECK(is_on_abandoned_timeline(backup, "00000003", "1\t0/9000000\tx\n"));
}

TEST_CASE("appliance: the last backup without errors does not expire") {
  struct Row {
    // One backup a day, the last one now. F: full, I: incremental. Lower case: with page checksum
    // errors. H: full, with a missing file.
    std::string_view backups;
    std::int64_t count, days;  // for a retention of 1
  };
  for (const auto& row : {Row{"", 1, 1},
                          Row{"FFF", 1, 1},
                          Row{"fff", 1, 1},
                          Row{"FfI", 1, 1},
                          Row{"FFi", 1, 1},
                          Row{"FFf", 2, 2},
                          Row{"FIffi", 3, 5},
                          Row{"FHI", 2, 3},
                          Row{"FfF", 1, 1}}) {
    CAPTURE(row.backups);
    Catalog catalog;
    std::int64_t time = 0;
    for (const char letter : row.backups) {
      auto& backup = catalog.backups.emplace_back();
      backup.type = letter == 'I' || letter == 'i' ? "incr" : "full";
      backup.stop = time += 86400;
      backup.has_page_errors = letter >= 'a';
      if (letter == 'H') backup.missing_file = "bundle/1";
    }
    const spilo::WallTime now{std::chrono::seconds(time)};
    CHECK(safe_retention({false, 1}, catalog, now).amount == row.count);
    CHECK(safe_retention({true, 1}, catalog, now).amount == row.days);
    CHECK(safe_retention({false, 9}, catalog, now).amount == 9);
  }
}

TEST_CASE("appliance: a backup is whole if the repository has each file of its manifest") {
  const auto* manifest = R"([target:file]
pg_data/PG_VERSION={"bni":1,"size":3}
pg_data/base/1/7.1={"checksum-page":false,"checksum-page-error":[3],"size":9000000}
pg_data/base/1/8={"checksum-page":true,"reference":"earlier","size":8192}
pg_data/base/1/9={"size":0}

[target:path]
pg_data/base={"size":1}
)";
  for (const auto* listing :
       {"bundle/1\npg_data/base/1/7.1.zst\n", "bundle/1\npg_data/base/1/7.1\n"})
    CHECK(compare_with_manifest(manifest, listing).missing_file == "");
  CHECK(compare_with_manifest(manifest, "bundle/12\npg_data/base/1/7.1\n").missing_file ==
        "bundle/1");
  const auto found = compare_with_manifest(manifest, "bundle/1\npg_data/base/1/7.zst\n");
  CHECK(found.missing_file == "pg_data/base/1/7.1");
  CHECK(joined(found.damaged_files) == "base/1/7.1\n");
}

TEST_CASE("appliance: pgBackRest's list of backups") {
  const auto parsed = parse_catalog(
      "WARN: a line of the log\n"
      R"([{"archive":[{"id":"15-1","max":"000000010000000000000002","min":"000000010000000000000001"}],)"
      R"("backup":[{"archive":{"start":"000000010000000000000002","stop":"000000010000000000000002"},"database":{"id":1,"repo-key":1},"info":{"size":22992586},"label":"20261221-002454F","lsn":{"start":"0/2000028","stop":"0/2000138"},)"
      R"("timestamp":{"start":1797812694,"stop":1797812709},"type":"full"}],)"
      R"("db":[{"id":1,"system-id":7721546624936831602,"version":"15"}],"name":"main","status":{"code":0}}])");
  REQUIRE(parsed.has_value());
  const auto& catalog = *parsed;
  CHECK(catalog.system_id == "7721546624936831602");
  CHECK(catalog.has_wal);
  CHECK(catalog.archive == "15-1");
  REQUIRE(catalog.backups.size() == 1);
  CHECK(catalog.backups[0].label == "20261221-002454F");
  CHECK(catalog.backups[0].stop_lsn == "0/2000138");
  CHECK(catalog.backups[0].first_wal == "000000010000000000000002");
  CHECK(catalog.backups[0].version == "15");
}

TEST_CASE("appliance: a repository is empty only if its tool says so") {
  for (const int code : {1, 2, 3, 4, 99}) {
    CAPTURE(code);
    const auto status = R"("status":{"code":)" + std::to_string(code);
    const auto parsed = parse_catalog(R"([{"backup":[],"db":[],"repo":[{)" + status +
                                      R"(,"message":"reason"}}],)" + status + "}}]");
    REQUIRE(parsed.has_value() == (code <= 3));
    CHECK((parsed ? parsed->backups.empty() : parsed.error().detail().ends_with("reason")));
  }
  for (const char* text : {"", "x", "{}", "[1]", R"([{"backup":[)", R"([{"backup":[],"db":[]}])"}) {
    CAPTURE(text);
    CHECK(parse_catalog(text).has_error());
    CHECK(parse_walg_catalog(text).has_error());
  }
  for (const char* text : {"[]", R"([{"backup":[],"status":{"code":0}}])"})
    CHECK(parse_catalog(text).has_error());
  for (const char* text : {"[]", "INFO: 2026/05/06 07:08:09.1 No backups found\n"})
    CHECK(parse_walg_catalog(text).value().backups.empty());
  const auto walg = parse_walg_catalog(
      "INFO: [default]\n"
      R"([{"backup_name":"b","finish_time":"1970-01-01T00:00:07.123456789Z"},)"
      R"({"backup_name":"a","finish_time":"1970-01-01T00:00:05Z"}])"
      "\nINFO: done\n");
  REQUIRE(walg.value().backups.size() == 2);
  CHECK(walg->backups[1].label == "b");
  CHECK(walg->backups[1].stop == 8);
}
