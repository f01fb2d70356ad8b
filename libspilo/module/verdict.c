// Finds the markers of a lost session in the WAL of the next primary. See outcome.md.
#include "module.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#if PG_VERSION_NUM >= 150000
#include "access/xlogrecovery.h"
#endif
#include "access/xlogutils.h"
#include "catalog/pg_control.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"

typedef struct {
  Marker marker;  // of kind 0: there is none
  size_t tail_length;
} Found;

// Returns the first record that begins on the page of `position` or later, or `end`.
static XLogRecPtr find_record(XLogReaderState* reader, XLogRecPtr position, XLogRecPtr end) {
  PGAlignedXLogBlock block;
  const XLogPageHeader header = (XLogPageHeader)block.data;
  for (XLogRecPtr page = position - position % XLOG_BLCKSZ; page < end; page += XLOG_BLCKSZ) {
    if (read_local_xlog_page(reader, page, SizeOfXLogShortPHD, page, block.data) < 0 ||
        header->xlp_magic != XLOG_PAGE_MAGIC || header->xlp_pageaddr != page)
      elog(ERROR, "the WAL of an interrupted request is missing");
    const uint64 rest = header->xlp_info & XLP_FIRST_IS_CONTRECORD ? header->xlp_rem_len : 0;
    const uint64 offset = XLogPageHeaderSize(header) + MAXALIGN(rest);
    if (offset < XLOG_BLCKSZ) return page + offset;
  }
  return end;
}

static bool read_marker(XLogReaderState* reader, const char* token, Found* found) {
  const size_t length = XLogRecGetDataLen(reader);
  if (XLogRecGetRmid(reader) != RM_XLOG_ID ||
      (XLogRecGetInfo(reader) & ~XLR_INFO_MASK) != XLOG_NOOP || length < offsetof(Marker, tail) ||
      length > sizeof(Marker) || memcmp(XLogRecGetData(reader), token, TOKEN_LENGTH) != 0)
    return false;
  memcpy(&found->marker, XLogRecGetData(reader), length);
  found->tail_length = length - offsetof(Marker, tail);
  return true;
}

static bool proves(XLogReaderState* reader, const Marker* marker) {
  const uint8 info = XLogRecGetInfo(reader);
  if (XLogRecGetRmid(reader) != RM_XACT_ID || (info & XLOG_XACT_OPMASK) != marker->proof)
    return false;
  if (marker->proof == XLOG_XACT_COMMIT_PREPARED) {
    xl_xact_parsed_commit commit;
    ParseCommitRecord(info, (xl_xact_commit*)XLogRecGetData(reader), &commit);
    return commit.twophase_xid == marker->xid;
  }
  if (marker->proof == XLOG_XACT_ABORT_PREPARED) {
    xl_xact_parsed_abort rollback;
    ParseAbortRecord(info, (xl_xact_abort*)XLogRecGetData(reader), &rollback);
    return rollback.twophase_xid == marker->xid;
  }
  return XLogRecGetXid(reader) == marker->xid;
}

static void put_marker(StringInfo out, const Found* found) {
  if (found->marker.kind == 0) return;
  pq_sendint64(out, found->marker.request);
  pq_sendbyte(out, found->marker.kind);
  pq_sendint32(out, found->marker.reports);
  pq_sendint64(out, found->marker.sent);
  pq_sendint32(out, found->tail_length);
  appendBinaryStringInfo(out, found->marker.tail, (int)found->tail_length);
}

void describe_verdict(StringInfo question, StringInfo out) {
  const uint32 major = pq_getmsgint(question, 4);
  const XLogRecPtr since = pq_getmsgint64(question);
  const uint64 first_request = pq_getmsgint64(question);
  const char* token = pq_getmsgbytes(question, TOKEN_LENGTH);
  if (major != PG_VERSION_NUM / 10000 || RecoveryInProgress())
    elog(ERROR, "this server lacks the WAL of an interrupted request");

  // The lost server has written nothing after this server's recovery, if there was one.
  const XLogRecPtr probe = write_probe(), recovered = GetXLogReplayRecPtr(NULL);
  const XLogRecPtr end = recovered != InvalidXLogRecPtr ? recovered : probe;
  XLogReaderState* reader = XLogReaderAllocate(wal_segment_size,
                                               NULL,
                                               XL_ROUTINE(.page_read = read_local_xlog_page,
                                                          .segment_open = wal_segment_open,
                                                          .segment_close = wal_segment_close),
                                               NULL);
  if (reader == NULL) elog(ERROR, "out of memory");

  Found awaited = {0}, proven = {0};
  char* error;
  XLogBeginRead(reader, find_record(reader, since, end));
  while (reader->EndRecPtr < end) {
    CHECK_FOR_INTERRUPTS();
    if (XLogReadRecord(reader, &error) == NULL)
      elog(ERROR, "the WAL of an interrupted request is damaged: %s", error ? error : "");
    const bool counts = read_marker(reader, token, &awaited)
                            ? !TransactionIdIsValid(awaited.marker.xid)
                            : awaited.marker.kind != 0 && proves(reader, &awaited.marker);
    if (!counts || awaited.marker.request < first_request) continue;
    if (proven.marker.request != awaited.marker.request) put_marker(out, &proven);
    proven = awaited;
  }
  put_marker(out, &proven);
  XLogReaderFree(reader);

  // Only now will each later primary give the same verdict.
  secure_wal(probe);
}
