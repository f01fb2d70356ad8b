// HMAC-SHA-256, with the functions that each version of PostgreSQL has for it.
#include "module.h"

#include "utils/builtins.h"
#if PG_VERSION_NUM >= 140000
#include "common/hmac.h"
#else
#include "common/scram-common.h"
#endif

void compute_hmac(const void* key, size_t key_length, const char* text, size_t length, uint8* out) {
#if PG_VERSION_NUM >= 140000
  pg_hmac_ctx* state = pg_hmac_create(PG_SHA256);
  if (state == NULL || pg_hmac_init(state, key, key_length) < 0 ||
      pg_hmac_update(state, (const uint8*)text, length) < 0 ||
      pg_hmac_final(state, out, DIGEST_LENGTH) < 0)
    elog(ERROR, "could not compute an HMAC");
  pg_hmac_free(state);
#else
  scram_HMAC_ctx state;
  scram_HMAC_init(&state, key, (int)key_length);
  scram_HMAC_update(&state, text, (int)length);
  scram_HMAC_final(out, &state);
#endif
}

char* digest_as_text(const uint8* digest) {
  char* text = palloc0(2 * DIGEST_LENGTH + 1);
  hex_encode((const char*)digest, DIGEST_LENGTH, text);
  return text;
}
