// Finds the end of the last whole record in the WAL files of a standby. The WAL receiver's position
// can lie inside a record, and a restart resets it.
#include "module.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "access/xlogreader.h"
#include "miscadmin.h"
#include "storage/fd.h"

static bool has_later_timeline(TimeLineID timeline) {
  TimeLineID found = 0;
  XLogSegNo segment;
  DIR* directory = AllocateDir(XLOGDIR);
  for (struct dirent* file; found <= timeline && (file = ReadDir(directory, XLOGDIR)) != NULL;)
    if (IsXLogFileName(file->d_name))
      XLogFromFileName(file->d_name, &found, &segment, wal_segment_size);
  FreeDir(directory);
  return found > timeline;
}

// Only a missing file ends the WAL. Any other failure could hide a commit.
static int read_page(
    XLogReaderState* reader, XLogRecPtr page, int needed, XLogRecPtr record, char* buffer) {
  char path[MAXPGPATH];
  const TimeLineID timeline = *(const TimeLineID*)reader->private_data;
  XLogFilePath(path, timeline, page / wal_segment_size, wal_segment_size);
  const int file = OpenTransientFile(path, O_RDONLY);
  if (file < 0 && errno == ENOENT) return -1;
  if (file < 0 || pread(file, buffer, XLOG_BLCKSZ, (off_t)(page % wal_segment_size)) != XLOG_BLCKSZ)
    ereport(ERROR, errcode_for_file_access(), errmsg("could not read file \"%s\": %m", path));
  CloseTransientFile(file);
  return XLOG_BLCKSZ;
}

// A recycled file can have an old record right behind the last one. Only the link to its predecessor
// tells them apart, so the scan begins with the first record of the page.
static XLogRecPtr first_record_of_page(XLogReaderState* reader, XLogRecPtr boundary) {
  PGAlignedXLogBlock block;
  const XLogPageHeader header = (XLogPageHeader)block.data;
  const XLogRecPtr page = boundary - boundary % XLOG_BLCKSZ;
  if (page == boundary || read_page(reader, page, 0, page, block.data) < 0 ||
      header->xlp_pageaddr != page)
    return boundary;
  const uint64 rest = header->xlp_info & XLP_FIRST_IS_CONTRECORD ? header->xlp_rem_len : 0;
  return Min(boundary, page + XLogPageHeaderSize(header) + MAXALIGN(rest));
}

XLogRecPtr end_of_received_wal(TimeLineID timeline, XLogRecPtr replayed) {
  static TimeLineID scanned_timeline;
  static XLogRecPtr end;
  if (scanned_timeline != timeline || end < replayed) end = replayed;
  scanned_timeline = timeline;
  if (has_later_timeline(timeline)) return InvalidXLogRecPtr;

  XLogReaderState* reader =
      XLogReaderAllocate(wal_segment_size, NULL, XL_ROUTINE(.page_read = read_page), &timeline);
  if (reader == NULL) elog(ERROR, "out of memory");
  XLogBeginRead(reader, first_record_of_page(reader, end));
  for (char* error; XLogReadRecord(reader, &error) != NULL;) {
    end = Max(end, reader->EndRecPtr);
    CHECK_FOR_INTERRUPTS();
  }
  XLogReaderFree(reader);

  // A restartpoint can have removed a file meanwhile, but only one that is replayed.
  TimeLineID now;
  const XLogRecPtr replayed_now = visible_position(&now, false);
  return now == timeline && replayed_now <= end ? end : InvalidXLogRecPtr;
}
