// What the kinds of tasks do.
#include "base/base.hpp"

namespace spilo::ha {

bool starts_server(TaskKind kind) noexcept {
  return kind == TaskKind::start || kind == TaskKind::restart || kind == TaskKind::clone ||
         kind == TaskKind::rejoin;
}

bool opens_for_writes(const Task& task) noexcept {
  return task.kind == TaskKind::promote || task.kind == TaskKind::restart ||
         (task.kind == TaskKind::start && task.as_primary);
}

bool creates_cluster(const Task& task) noexcept {
  return task.kind == TaskKind::bootstrap || (task.kind == TaskKind::clone && task.upstream.remote);
}

void note_since(TimePoint& since, bool lasts, TimePoint now) noexcept {
  if (!lasts || since == TimePoint{}) since = lasts ? now : TimePoint{};
}

}  // namespace spilo::ha
