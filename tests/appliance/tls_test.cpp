// Tests of the server's certificate: it is created, copied from files of the user, and renewed.
#include "common/postgres/tls.hpp"

#include <doctest/doctest.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <filesystem>
#include <string>

#include "common/system/files.hpp"

using namespace common;

namespace {

class Directory {
 public:
  Directory() {
    char name[] = "/tmp/spilo-tls-XXXXXX";
    REQUIRE(::mkdtemp(name) != nullptr);
    path = name;
  }
  ~Directory() { std::filesystem::remove_all(path); }
  std::string path;
};

Tls in(const std::string& directory) {
  Tls out;
  out.certificate = directory + "/server.crt";
  out.key = directory + "/server.key";
  out.host_name = "n1";
  out.address = "10.0.0.1";
  return out;
}

}  // namespace

TEST_CASE("appliance: a certificate that the container makes is renewed before it expires") {
  const Directory files;
  const auto tls = in(files.path);
  constexpr std::time_t now = 1'800'000'000;
  constexpr std::time_t day = 86400;
  std::string problem;
  CHECK(refresh(tls, now, problem) == Refreshed::changed);
  struct stat info{};
  REQUIRE(::stat(tls.key.c_str(), &info) == 0);
  CHECK((info.st_mode & 0777) == 0600);
  const auto first = read_text(tls.certificate);
  CHECK(first.starts_with("-----BEGIN CERTIFICATE-----"));
  CHECK(refresh(tls, now + 300 * day, problem) == Refreshed::unchanged);
  CHECK(refresh(tls, now + 310 * day, problem) == Refreshed::changed);
  CHECK(read_text(tls.certificate) != first);
  CHECK(problem == "");
}

TEST_CASE("appliance: certificate and key of the user are replaced together") {
  const Directory made, other, used;
  constexpr std::time_t now = 1'800'000'000;
  std::string problem;
  REQUIRE(refresh(in(made.path), now, problem) == Refreshed::changed);
  REQUIRE(refresh(in(other.path), now, problem) == Refreshed::changed);
  auto tls = in(used.path);
  tls.files = {{"SSL_CERTIFICATE_FILE", made.path + "/server.crt", "", tls.certificate},
               {"SSL_PRIVATE_KEY_FILE", made.path + "/server.key", "", tls.key}};
  CHECK(refresh(tls, now, problem) == Refreshed::changed);
  CHECK(refresh(tls, now, problem) == Refreshed::unchanged);
  const auto before = read_text(tls.certificate);

  // The user replaces one file after the other. Meanwhile the certificate and the key do not match,
  // so the old files must stay in use.
  const auto replace = [&](const char* name) {
    REQUIRE(write_private(made.path + name, read_text(other.path + name)));
  };
  replace("/server.crt");
  CHECK(refresh(tls, now, problem) == Refreshed::failed);
  CHECK(problem == "SSL_PRIVATE_KEY_FILE: does not belong to the certificate");
  CHECK(read_text(tls.certificate) == before);
  replace("/server.key");
  CHECK(refresh(tls, now, problem) == Refreshed::changed);
  CHECK(read_text(tls.certificate) == read_text(other.path + "/server.crt"));

  std::filesystem::remove(made.path + "/server.key");
  CHECK(refresh(tls, now, problem) == Refreshed::failed);
  CHECK(problem == "SSL_PRIVATE_KEY_FILE: can't read " + made.path + "/server.key");
}
