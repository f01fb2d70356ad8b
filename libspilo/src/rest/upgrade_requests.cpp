#include "upgrade_requests.hpp"

#include <boost/asio/this_coro.hpp>
#include <utility>

#include "body.hpp"
#include "core/reason.hpp"
#include "runtime/upgrade_keys.hpp"

namespace spilo::rest {
namespace {

// Refuses unknown keys, because a misspelt `check` would start a real upgrade.
std::string problem_of_order(const json::Value& order) {
  const bool rollback = order.get_bool("rollback");
  const bool finalize = order.get_bool("finalize");
  for (const auto& [key, value] : *order.as_object()) {
    if (rollback && key != "rollback" && key != "accept_loss")
      return "the only keys of a rollback are rollback and accept_loss";
    if (finalize && key != "finalize") return "finalize must be the only key";
    if (!rollback && !finalize && key != "to" && key != "check" && key != "keep")
      return "the only keys of an upgrade are to, check and keep";
    if (key == "keep" && (!value.is_string() || value.scalar_text().empty()))
      return "keep must be the name of a replica";
    if (key != "to" && key != "keep" && !value.is_bool()) return key + " must be true or false";
  }
  if (rollback || finalize) return {};
  const auto to = order.get_int("to");
  return to && std::in_range<int>(*to) ? "" : "to must be a major version, as the number 18";
}

net::HttpResponse record_reply(int status,
                               const Result<upgrade::Record>& record,
                               Reason refusal = Reason::upgrade_refused) {
  if (record.has_value()) return json_reply(status, upgrade::shown(*record));
  const auto error = record.error();
  if (error.is(errc::not_found)) return text_reply(404, error.detail(), Reason::no_upgrade);
  if (error.is(errc::conflict))
    return text_reply(409, error.detail(), error.reason().value_or(refusal));

  OperationResult out(503, "nothing was changed: " + error.text());
  if (!is_certain(error))
    out = OperationResult(
        503, "status unknown, check with GET /upgrade: " + error.text(), ReplyCode::in_doubt);
  out.cause = reason_of_store(error);
  return outcome_reply(out);
}

// Without `accepts_loss` the error says which commits the rollback would give up.
Async<upgrade::Record> order_rollback(ClusterStore& store, bool accepts_loss, TimePoint deadline) {
  const auto view = co_await store.load(dcs::Freshness::linearizable, deadline);
  if (view.has_error()) co_return view.error();
  const auto record = upgrade::parse_record(view->upgrade);
  if (accepts_loss) co_return co_await upgrade::roll_back(store, record.id, deadline);

  auto why = upgrade::obstacle_of_rollback(record, *view);
  if (!why.empty()) co_return Error(errc::conflict, std::move(why));
  why = upgrade::loss_of_rollback(record, *view) + " To agree, set accept_loss.";
  co_return Error(errc::conflict, std::move(why)).because(Reason::data_loss);
}

}  // namespace

json::Value upgrade_json(const ClusterView& view) {
  return upgrade::shown(upgrade::parse_record(view.upgrade));
}

boost::asio::awaitable<net::HttpResponse> begin_upgrade(ClusterStore& store,
                                                        Request request,
                                                        TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Body body = read_body(request, Body::Rule::required);
  if (body.refused()) co_return body.take_refusal();
  auto problem = problem_of_order(body.document());
  if (!problem.empty()) co_return text_reply(400, std::move(problem));
  if (body.document().get_bool("finalize")) {
    const auto ended = co_await upgrade::finalize(store, deadline);
    co_return record_reply(200, ended);
  }
  if (body.document().get_bool("rollback")) {
    const bool accepts_loss = body.document().get_bool("accept_loss");
    const auto begun = co_await order_rollback(store, accepts_loss, deadline);
    co_return record_reply(202, begun);
  }

  const int to = static_cast<int>(*body.document().get_int("to"));
  problem = upgrade::problem_of_target(to);
  if (!problem.empty()) co_return text_reply(422, std::move(problem));
  const bool only_check = body.document().get_bool("check");
  const NodeName keep(body.document().get_string("keep"));
  const auto record = co_await upgrade::begin(store, to, only_check, deadline, keep);
  co_return record_reply(202, record);
}

boost::asio::awaitable<net::HttpResponse> abort_upgrade(ClusterStore& store, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const auto record = co_await upgrade::abort(store, deadline);
  co_return record_reply(200, record, Reason::too_late);
}

}  // namespace spilo::rest
