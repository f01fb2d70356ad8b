#include "rollout/release.hpp"

#include <cstdio>

#include "rollout/volumes.hpp"

namespace rollout {

void Release::say(const std::string& line) {
  if (std::exchange(last_line_, line) == line) return;
  fmt::print("{}\n", line);
  std::fflush(stdout);
}

std::chrono::milliseconds Release::time_left() const {
  return std::chrono::ceil<std::chrono::milliseconds>(end_ - std::chrono::steady_clock::now());
}

void Release::wait_because(const std::string& reason) {
  if (time_left().count() <= 0)
    throw Refusal(
        fmt::format("{}\nThe rollout has ended after {} s (hooks.timeoutSeconds). Repair the cause "
                    "and repeat the upgrade, or roll it back",
                    reason,
                    plan.timeout.count()));

  say("waiting: " + reason);
  api.pause();
}

template <class T>
std::optional<T> Release::read(spilo::Expected<T> (spilo::Client::*call)(spilo::TimeLimit) const) {
  for (;;) {
    auto answer = (client.*call)(spilo::Client::to_read);
    if (answer) return std::move(*answer);

    const auto code = answer.error().code;
    if (code == spilo::Code::not_found || code == spilo::Code::conflict) return std::nullopt;
    wait_because(answer.error().message);
  }
}

std::optional<json::Value> Release::configuration() {
  const auto text = read(&spilo::Client::config);
  if (!text) return std::nullopt;
  return json::parse(*text).value();
}

spilo::Client::State Release::cluster() {
  return read(&spilo::Client::state).value_or(spilo::Client::State());
}

void Release::expand_claims(Run run) {
  for (const auto& from_template : plan.claims)
    for (int ordinal = 0; ordinal < plan.nodes; ++ordinal) {
      const auto name = text_at(from_template, "metadata.name") + "-" + plan.pod(ordinal);
      const auto patch = expansion_of(api.get(claims, name), from_template);
      if (!patch) continue;

      try {
        api.call("PATCH", claims, "/" + name + (run == Run::dry ? "?dryRun=All" : ""), *patch);
      } catch (const Refusal& refusal) {
        throw Refusal(fmt::format(
            "the claim {} can't grow: {}\nKeep its size, or set allowVolumeExpansion in "
            "its StorageClass",
            name,
            refusal.what()));
      }
      if (run == Run::real) say("requested a larger volume for the claim " + name);
    }
}

}  // namespace rollout
