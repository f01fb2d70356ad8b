// Sends a message to the client, and reads and writes the fields of messages.
#include "module.h"

#include "libpq/libpq.h"
#include "libpq/pqformat.h"
#include "mb/pg_wchar.h"
#include "session.h"

const PQcommMethods* previous_methods;

int send_message(char type, const char* body, size_t length) {
  return previous_methods->putmessage(type, body, length);
}

const char* field_of(const char* body, size_t length, char name) {
  // PostgreSQL 13 still speaks protocol 2, whose messages have no final empty field.
  for (const char* end = body + length; body < end && *body != '\0'; body += strlen(body) + 1)
    if (*body == name) return body + 1;
  return "";
}

// All texts are in the server's encoding, so that client_encoding has no effect on them.
void put_text(StringInfo out, const char* text) {
  appendBinaryStringInfo(out, text, (int)strlen(text) + 1);
}

const char* get_text(StringInfo in) {
  const char* text = pq_getmsgrawstring(in);
  pg_verifymbstr(text, (int)strlen(text), false);
  return text;
}

void put_entry(StringInfo report, Part part, uint64 id, const char* value, int length) {
  pq_sendbyte(report, part);
  pq_sendint64(report, id);
  pq_sendint32(report, length);
  appendBinaryStringInfo(report, value, length);
}
