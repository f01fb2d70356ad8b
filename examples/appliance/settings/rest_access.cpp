// Which clients may change the cluster through the agent's REST interface.
#include <filesystem>

#include "appliance/settings/steps.hpp"
#include "common/system/files.hpp"
#include "common/system/rest_login.hpp"

namespace appliance {

using namespace common;

namespace {

// Returns an empty text if the superuser logs in with a certificate.
std::string superuser_password(const Draft& draft) {
  const std::string key = "postgresql.authentication.superuser.password";
  std::filesystem::path file = draft.text(key + "_file");
  if (file.empty()) return draft.text(key);

  if (const auto* directory = draft.given("CREDENTIALS_DIRECTORY")) file = *directory / file;
  auto text = read_text(file);
  return text.erase(text.find_last_not_of("\r\n") + 1);
}

}  // namespace

void set_rest_access(Draft& draft) {
  const auto certificates = draft.text("restapi.verify_client");
  // The Zalando operator sends no login, so an allowlist of the user admits without one.
  const bool is_protected = draft.find("restapi.allowlist") != nullptr ||
                            (!certificates.empty() && certificates != "none");
  const bool wanted =
      draft.given("RESTAPI_LOGIN") != nullptr ? draft.flag("RESTAPI_LOGIN") : !is_protected;

  // The members' addresses include spiloctl in the container of a member.
  if (draft.find("restapi.allowlist") == nullptr)
    draft.set("restapi.allowlist", spilo::json::Array{"127.0.0.1", "::1"}, by_default);
  if (draft.find("restapi.allowlist_include_members") == nullptr)
    draft.set("restapi.allowlist_include_members", true, by_default);

  const auto password = superuser_password(draft);
  if (!wanted || password.empty() || draft.find("restapi.authentication") != nullptr ||
      draft.find("restapi.auth") != nullptr)
    return;
  draft.set("restapi.authentication.username", rest_user, by_default);
  draft.set("restapi.authentication.password", rest_password(password), "superuser's password");
}

}  // namespace appliance
