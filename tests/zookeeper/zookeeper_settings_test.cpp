// Tests the section `zookeeper` of the configuration: each of Patroni's settings must work, or be
// refused before the store connects to a server.
#include <doctest/doctest.h>

#include <boost/asio/io_context.hpp>
#include <string>
#include <vector>

#include "spilo/open_store.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/text.hpp"

using namespace spilo;
using test::has;

namespace {

struct Settings {
  json::Value section;
  json::Value set_acls;
  json::Value auth_data;
  boost::asio::io_context io;
  SystemClock clock{io.get_executor()};

  Settings() { section.set("hosts", "127.0.0.1:2181"); }
  void acl(const std::string& principal, const std::vector<std::string>& permissions) {
    auto list = json::Value::array();
    for (const auto& one : permissions) list.push(one);
    set_acls.set(principal, std::move(list));
  }
  Result<OpenedStore> open() {
    StoreRequest request;
    request.options.own_section = "zookeeper";
    request.options.own_settings = section.set("set_acls", set_acls).set("auth_data", auth_data);
    request.options.scope = Scope("demo");
    return open_store(io.get_executor(), clock, request);
  }
  // Returns the error if the settings are refused, and checks that it has the code `as`. Empty if
  // they are accepted.
  std::string refused(errc as) {
    const auto opened = open();
    if (opened.has_value()) return {};
    const auto error = opened.error();
    CHECK_MESSAGE(error.is(as), error.text());
    return error.text();
  }
};

}  // namespace

TEST_CASE("use_ssl is refused, and the error names an alternative") {
  Settings settings;
  REQUIRE(settings.open().has_value());
  settings.section.set("use_ssl", true);
  const auto text = settings.refused(errc::unsupported);
  CHECK_MESSAGE(has(text, "`use_ssl`"), text);
  CHECK_MESSAGE(has(text, "stunnel"), text);
}

TEST_CASE("set_acls: all unknown permissions are refused at once") {
  Settings settings;
  settings.acl("world:anyone", {"ALL", "REED"});
  settings.acl("ip:10.0.0.0/8", {"SHUT"});
  const auto text = settings.refused(errc::invalid_argument);
  CHECK_MESSAGE(has(text, "world:anyone"), text);
  CHECK_MESSAGE(has(text, "\"REED\""), text);
  CHECK_MESSAGE(has(text, "\"SHUT\""), text);
}

TEST_CASE("set_acls that would lock this node out of its own znodes are refused") {
  SUBCASE("x509 by default, and there is no TLS") {
    Settings settings;
    settings.acl("CN=node1", {"ALL"});
    CHECK(has(settings.refused(errc::invalid_argument), "lock this node out"));
    settings.acl("world:anyone", {"READ"});
    CHECK(has(settings.refused(errc::invalid_argument), "lock this node out"));
    settings.acl("world:anyone", {"READ", "WRITE", "CREATE", "DELETE"});
    CHECK(settings.open().has_value());
  }
  SUBCASE("digest without credentials") {
    Settings settings;
    settings.acl("digest:spilo:b6KtlF4rUCQtLcz/MW3qoXWWip4=", {"ALL"});
    const auto text = settings.refused(errc::invalid_argument);
    CHECK_MESSAGE(has(text, "auth_data"), text);
    settings.auth_data.set("digest", "spilo:secret");
    const auto opened = settings.open();
    REQUIRE(opened.has_value());
    CHECK(!has(opened->description, "secret"));
  }
  SUBCASE("no permission to write") {
    Settings settings;
    settings.auth_data.set("digest", "spilo:secret");
    settings.acl("auth:", {"READ", "ADMIN"});
    const auto text = settings.refused(errc::invalid_argument);
    CHECK_MESSAGE(has(text, "DELETE"), text);
    CHECK(!has(text, "secret"));
    settings.acl("auth:", {"ALL"});
    CHECK(settings.open().has_value());
  }
}

TEST_CASE("invalid hosts are refused") {
  Settings settings;
  settings.section.erase("hosts");
  CHECK(has(settings.refused(errc::invalid_argument), "`hosts` must list the servers"));
  settings.section.set("hosts", "z1:2181,z2:none");
  CHECK(has(settings.refused(errc::invalid_argument), "z2:none"));
}
