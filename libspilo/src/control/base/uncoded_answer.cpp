// The texts in this file are Patroni's.
#include "control/base/uncoded_answer.hpp"

namespace spilo::control {
namespace {

bool mentions(const Answer& answer, std::string_view text) {
  return answer.body.contains(text);
}

bool leaves_doubt(const Answer& answer) {
  // A proxy has lost the node's answer.
  if (answer.status == 502 || answer.status == 504) return true;
  // Patroni gives no reason. Its write may have been done.
  return answer.body == "failed to write failover key into DCS";
}

ReplyCode code_of_server_error(const Answer& answer, std::string_view sentence) {
  if (sentence.starts_with("restart failed: ")) return ReplyCode::failed;
  if (sentence == "postgres is still starting" || mentions(answer, "status unknown"))
    return ReplyCode::in_progress;
  if (leaves_doubt(answer)) return ReplyCode::in_doubt;
  const bool failed = sentence == "Switchover failed" || sentence == "Failover failed";
  return failed ? ReplyCode::failed : ReplyCode::refused;
}

}  // namespace

ReplyCode code_of_uncoded(const Answer& answer) {
  if (answer.ok())
    return mentions(answer, " instead of ") ? ReplyCode::other_leader : ReplyCode::done;

  const auto sentence = brief(answer);
  if (sentence.ends_with(" already in progress")) return ReplyCode::busy;
  if (sentence == "client certificate required") return ReplyCode::needs_certificate;
  if (answer.status >= 500) return code_of_server_error(answer, sentence);

  const bool unready = sentence.ends_with("no good candidates have been found") ||
                       sentence.ends_with("can not find sync_standby") ||
                       sentence.ends_with("candidate name does not match with sync_standby");
  return unready ? ReplyCode::no_candidate : ReplyCode::refused;
}

Reason reason_of_uncoded(const Answer& answer) {
  constexpr std::pair<std::string_view, Reason> sentences[] = {
      {"leader name does not match", Reason::leader_mismatch},
      {"target and source are the same", Reason::already_leader},
      {"candidate does not exists", Reason::no_member},
      {"does not have members except leader", Reason::no_candidate},
      {" paused state", Reason::paused},
      {"failed to write failover key into DCS", Reason::store_unavailable},
      {"restart conditions are not satisfied", Reason::condition_unmet},
      {"Another restart is already scheduled", Reason::already_scheduled},
      {"I am the leader, can not reinitialize", Reason::member_leads},
      {"Cluster has no leader, can not reinitialize", Reason::no_leader}};
  for (const auto& [sentence, reason] : sentences)
    if (mentions(answer, sentence)) return reason;
  return reason_of_reply(answer.status, answer.code);
}

}  // namespace spilo::control
