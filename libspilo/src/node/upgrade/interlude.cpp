#include "interlude.hpp"

#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "config/node_options.hpp"
#include "ha/own_member.hpp"
#include "model/codec.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using boost::asio::awaitable;

Interlude::Interlude(UpgradeContext& context, ClusterView view)
    : context_(context),
      view_(std::move(view)),
      keeper_(context.executor,
              context.store.store(),
              context.clock,
              timing().ttl,
              {[this](dcs::Lease lease) {
                 session_ = std::move(lease.session);
                 show();
               },
               [this](const Error&) { show(); },
               [this](const Error&) { session_ = {}; }}) {
  shown_ = context_.board.get()->summary;
  show();
}

const Timing& Interlude::timing() const {
  return view_.config ? view_.config->timing : context_.config.node->identity.timing;
}

awaitable<void> Interlude::keep_view() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto& clock = context_.clock;
  for (bool cancelled = false; !cancelled; cancelled = co_await is_cancelled()) {
    const auto deadline = clock.now() + timing().retry_timeout;
    auto read = co_await context_.store.load(dcs::Freshness::linearizable, deadline);
    if (read.has_error() && read.error().is(errc::cancelled)) break;
    store_problem_ = read.has_error() ? read.error().text() : "";
    if (read.has_value()) view_ = std::move(*read);
    show();
    Result<dcs::Index> changed = Error(errc::unavailable);
    if (read.has_value())
      changed = co_await context_.store.store().changed_since(view_.index, clock.now() + 1min);
    if (changed.has_error() && changed.error().is(errc::cancelled)) break;
    if (changed.has_error() || *changed <= view_.index)
      co_await sleep_until(clock, clock.now() + 100ms);
  }
}

bool Interlude::lacks_member_key() const {
  const auto is_current = [this](const Member& key) {
    return key.name == context_.me() && key.session == session_ && key.state == state_;
  };
  return !session_.empty() && std::ranges::none_of(view_.members, is_current) &&
         std::ranges::none_of(view_.left, is_current);
}

awaitable<void> Interlude::keep_member_key() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  auto& clock = context_.clock;
  const UpgradeContext::Condition lacks = [this] { return lacks_member_key(); };
  const UpgradeContext::Condition has = [this] { return !lacks_member_key(); };
  while (co_await context_.until(lacks)) {
    const auto& identity = context_.config.node->identity;
    auto me = ha::member_with(identity);
    me.state = state_;
    me.left = state_ == upgrade::kept_state;
    me.role = context_.board.get()->role;
    me.home = context_.host->home();
    me.can_fence = true;
    const auto deadline = clock.now() + timing().retry_timeout;
    (void)co_await context_.store.publish_member(identity.node, codec::dump_member(me), deadline);
    (void)co_await context_.until(has, clock.now() + 500ms);
  }
}

void Interlude::say(std::string sentence) {
  said_ = std::move(sentence);
  show();
}

void Interlude::show() {
  const auto record = upgrade::parse_record(view_.upgrade);
  const auto now = context_.clock.now();
  const bool kept = is_kept(record, context_.me(), *context_.host);
  state_ = kept ? upgrade::kept_state : upgrade::member_state;
  auto status = std::make_shared<PublicStatus>();
  status->identity = context_.config.node->identity;
  status->cluster = view_;
  status->store_answers = store_problem_.empty();
  status->store_problem = store_problem_;
  status->store_answered_at = view_.read_started;
  status->store_last_seen = context_.clock.wall_now();
  status->state = state_;
  status->role = record.runs() && record.leader == context_.me() ? "demoted" : "replica";
  status->rule = "upgrade";
  status->summary = said_.empty() ? describe(record, view_) : said_;
  if (status->summary.empty()) status->summary = meaning_of(record.phase());
  status->needs_operator = said_.empty() && needs_operator(record, view_);
  if (status->needs_operator) status->outcome = ha::Outcome::needs_operator;
  status->alive_until = now + 2 * timing().ttl;
  status->version = context_.board.get()->version + 1;
  if (std::exchange(shown_, status->summary) != status->summary) {
    context_.logger.write(status->needs_operator ? LogLevel::error : LogLevel::info, shown_);
    context_.board.record({.wall = context_.clock.wall_now(),
                           .at = now,
                           .node = context_.me(),
                           .rule = status->rule,
                           .sentence = shown_,
                           .inputs = json::Value::object()});
  }
  context_.board.publish(std::move(status));
}

}  // namespace spilo::node
