// The ways to log in to a real API server.
#include <sys/stat.h>

#include "core/base64.hpp"
#include "kubernetes/world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// Uses a kubeconfig in `dir` with this user, and with the server's authority as inline data.
void log_in_as(KubeWorld& w, const TempDir& dir, const std::string& user) {
  std::ofstream(dir / "config") << fmt::format(
      "current-context: c\n"
      "contexts: [{{name: c, context: {{cluster: k, user: u}}}}]\n"
      "clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:{}', "
      "certificate-authority-data: {}}}}}]\n"
      "users: [{{name: u, user: {}}}]\n",
      w.server.port(),
      base64(w.server.text_of("ca.crt")),
      user);
  kubernetes::AccessSources sources;
  sources.kubeconfig = dir / "config";
  w.options.access = kubernetes::find_access(sources).value();
}

void write_plugin(const TempDir& dir, const std::string& commands) {
  std::ofstream(dir / "plugin") << "#!/bin/sh\ncd \"$(dirname \"$0\")\"\n" << commands << "\n";
  ::chmod((dir / "plugin").c_str(), 0755);
}

// Makes a certificate of the group `nodes`, as the server's files client.crt and client.key.
void make_client_certificate(const KubeServer& server) {
  run_command(
      {"sh",
       "-c",
       "cd \"$0\" && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "
       "-subj /O=nodes/CN=laptop -CA ca.crt -CAkey ca.key -keyout client.key -out client.crt",
       server.file("")},
      server.file("openssl.log"));
}

}  // namespace

TEST_CASE("kubernetes: a Pod reads its token again when the old one is revoked") {
  KubeWorld w;
  const TempDir dir;
  const std::string accounts = "/api/v1/namespaces/default/serviceaccounts";
  const auto new_account = [&] {
    w.server.ask("POST", accounts, R"({"metadata":{"name":"spilo"}})");
    const auto issued = w.server.ask("POST", accounts + "/spilo/token", "{}");
    std::ofstream(dir / "token") << issued.find("status")->get_string("token");
  };
  new_account();
  w.server.ask("POST",
               "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings",
               R"({"metadata":{"name":"spilo"},"roleRef":{"kind":"ClusterRole","name":"node"},)"
               R"("subjects":[{"kind":"ServiceAccount","name":"spilo"}]})");
  std::filesystem::copy_file(w.server.file("ca.crt"), dir / "ca.crt");
  kubernetes::AccessSources pod;
  pod.pod_host = "127.0.0.1";
  pod.pod_port = std::to_string(w.server.port());
  pod.service_account = dir.path();
  w.options.access = kubernetes::find_access(pod).value();
  auto& store = w.client();
  Result<dcs::Lease> lease;
  const auto renews = [&] { return (lease = w.wait(store.renew(5min, w.soon()))).has_value(); };
  REQUIRE(run_until(w.io, renews, 60s));
  const auto session = lease->session;

  // The server remembers a valid token for ten seconds.
  w.server.ask("DELETE", accounts + "/spilo");
  const auto is_refused = [&] {
    w.io.run_for(200ms);
    return !renews();
  };
  REQUIRE(run_until(w.io, is_refused, 60s));
  CHECK(lease.error().is(errc::denied));
  new_account();
  REQUIRE(run_until(w.io, renews, 30s));
  CHECK(lease->session == session);
}

TEST_CASE("kubernetes: a kubeconfig's certificate is used, as files or as data") {
  KubeWorld w;
  const TempDir dir;
  make_client_certificate(w.server);
  std::filesystem::copy_file(w.server.file("client.crt"), dir / "client.crt");
  std::filesystem::copy_file(w.server.file("client.key"), dir / "client.key");
  log_in_as(w, dir, "{client-certificate: client.crt, client-key: client.key}");
  CHECK(w.put(w.client(), "a", "1").has_value());
  log_in_as(w,
            dir,
            fmt::format("{{client-certificate-data: {}, client-key-data: {}}}",
                        base64(w.server.text_of("client.crt")),
                        base64(w.server.text_of("client.key"))));
  CHECK(w.value(w.client(), "a") == "1");
}

TEST_CASE("kubernetes: an exec plug-in runs once, and again after a refusal") {
  KubeWorld w;
  const TempDir dir;
  write_plugin(dir,
               "case $KUBERNETES_EXEC_INFO in *ExecCredential*) ;; *) exit 1 ;; esac\n"
               "[ -e runs ] || TOKEN=revoked\n"
               "echo \"$1\" >>runs\n"
               R"(printf '{"status":{"token":"%s","expirationTimestamp":"2200-01-01T00:00:00Z"}}')"
               " \"$TOKEN\"");
  log_in_as(
      w,
      dir,
      fmt::format(
          "{{exec: {{command: ./plugin, args: ['a b'], env: [{{name: TOKEN, value: '{}'}}]}}}}",
          w.server.token_of("node")));
  auto& store = w.client();
  CHECK(w.put(store, "a", "1").has_value());
  CHECK(w.value(store, "a") == "1");
  std::ifstream runs(dir / "runs");
  CHECK(std::string(std::istreambuf_iterator<char>(runs), {}) == "a b\na b\n");
}

TEST_CASE("kubernetes: an exec plug-in can print a certificate, fail, hang or be missing") {
  KubeWorld w;
  const TempDir dir;
  log_in_as(w, dir, "{exec: {command: ./plugin, installHint: get it from your cloud}}");
  const auto missing = w.put(w.client(), "a", "1").error();
  CHECK(missing.is(errc::denied));
  CHECK(missing.detail().find("get it from your cloud") != std::string::npos);

  write_plugin(dir, "echo seKret; exit 1");
  const auto failed = w.put(w.client(), "a", "1").error();
  CHECK(failed.is(errc::denied));
  CHECK(failed.detail().find("seKret") == std::string::npos);

  write_plugin(dir, "exec sleep 600");
  CHECK(w.wait(w.client().renew(30s, w.clock.now() + 300ms)).error().is(errc::unavailable));

  make_client_certificate(w.server);
  auto status = json::Value::object().set("clientKeyData", w.server.text_of("client.key"));
  status.set("clientCertificateData", w.server.text_of("client.crt"));
  std::ofstream(dir / "answer") << json::dump(json::Value::object().set("status", status));
  write_plugin(dir, "cat answer");
  CHECK(w.put(w.client(), "a", "1").has_value());
}

TEST_CASE("kubernetes: missing rights are named, and the right to read is enough to read") {
  KubeWorld w;
  w.create("-leader", R"({"leader":"p1","ttl":"300"})");
  w.options.access = w.server.access("guest");
  auto& store = w.client();
  const auto refused = w.put(store, "a", "1").error();
  CHECK(refused.is(errc::denied));
  CHECK(refused.detail().find("configmaps") != std::string::npos);

  const std::string rights = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/";
  w.server.ask("POST",
               rights + "roles",
               R"({"metadata":{"name":"reader"},)"
               R"("rules":[{"apiGroups":[""],"resources":["configmaps"],"verbs":["list"]}]})");
  w.server.ask("POST",
               rights + "rolebindings",
               R"({"metadata":{"name":"reader"},"roleRef":{"kind":"Role","name":"reader"},)"
               R"("subjects":[{"kind":"User","name":"guest"}]})");
  REQUIRE(run_until(
      w.io,
      [&] { return w.wait(store.read(dcs::Freshness::linearizable, w.soon())).has_value(); },
      60s));
  CHECK(w.value(store, "leader") == "p1");
  CHECK(w.put(store, "a", "1").error().is(errc::denied));
}

TEST_CASE("kubernetes: the session goes on with other credentials") {
  KubeWorld w;
  auto& store = w.client();
  const auto lease = w.renew(store);
  store.use_credentials(w.server.access("guest"));
  CHECK(w.put(store, "a", "1").error().is(errc::denied));
  store.use_credentials(w.server.access("admin"));
  CHECK(w.renew(store).session == lease.session);
}

TEST_CASE("kubernetes: a missing namespace is named") {
  KubeWorld w;
  w.options.name_space = "nowhere";
  const auto refused = w.put(w.client(), "a", "1").error();
  CHECK(is_certain(refused));
  CHECK(refused.detail().find("\"nowhere\" not found") != std::string::npos);
}
