// Compares the WAL of another server with that in our data directory.
#pragma once

#include <istream>
#include <string>

#include "pg/datadir/control_file.hpp"
#include "pg/part.hpp"
#include "upstream/other_servers.hpp"

namespace spilo::pg {

class UpstreamLog : Part {
 public:
  UpstreamLog(const Context& context, const OtherServers& others)
      : Part(context), others_(others) {}

  // True if the upstream's WAL has our last checkpoint record. This record contains its time and
  // the position of the record before it. So another server's WAL can't have the same record by
  // chance.
  Async<bool> has_our_checkpoint(ha::Upstream upstream, ControlData control);
  // Compares the last page or two before `end` in the WAL of both servers. Their timelines have the
  // same number, but another site, or a cluster whose store was lost, might have begun one of them.
  // True if the pages are the same, or if one of the servers no longer has them: then nothing shows
  // a difference. `compared` is true if both servers had the pages. The upstream's WAL must reach `end`.
  Async<bool> is_same(ha::Upstream upstream, Divergence end, bool* compared = nullptr);
  // Compares the same pages with an archived segment. False if that segment or our WAL lacks them.
  bool differs_from(std::istream& segment, const ControlData& control, Lsn end) const;
  // True only if both servers still have the last written pages before `end`, and these are the same.
  Async<bool> has_our_end(ha::Upstream upstream, Divergence end);
  // True if the upstream has removed the WAL at this position. Then it has later segments, but not
  // this one. Files that PostgreSQL keeps for reuse do not matter: their names continue the newest
  // segment without a gap.
  Async<bool> has_removed(ha::Upstream upstream, Lsn position);
  // Lets the upstream flush WAL up to the position that our server needs after pg_rewind. A failure is only logged: the
  // upstream's next commit also flushes this WAL.
  boost::asio::awaitable<void> flush_needed(ha::Upstream upstream);
  // Fetches the WAL from `begin` on, which the upstream wrote while pg_rewind copied its files. Our
  // server needs this WAL to become consistent. Afterwards it can do without the upstream.
  Async<void> fetch_since(ha::Upstream upstream, Lsn begin);

 private:
  Async<bool> cannot_send(ha::Upstream upstream, LogPosition segment);
  Async<void> commit_until_flushed(ha::Upstream upstream);
  Async<std::string> read_there(ha::Upstream upstream,
                                std::string file,
                                std::uint64_t offset,
                                std::uint64_t length);

  const OtherServers& others_;
};

}  // namespace spilo::pg
