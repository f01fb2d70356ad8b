// The guide's plug-in with one deliberate mistake, which a macro selects.
#define _GNU_SOURCE
#include <ctype.h>
#include <fnmatch.h>
#include <poll.h>
#include <pthread.h>
#include <sys/file.h>
#include <unistd.h>

// -Dflock=lock_in_process and -Dgetentropy=count_in_process: mistakes that only a second process shows.
int lock_in_process(int folder, int operation) {
  static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
  (void)folder;
  return operation == LOCK_UN ? pthread_mutex_unlock(&mutex) : pthread_mutex_lock(&mutex);
}

int count_in_process(void* bytes, size_t size) {
  static _Atomic unsigned long long count;
  unsigned long long* numbers = bytes;
  (void)size;
  numbers[0] = numbers[1] = ++count;
  return 0;
}

#define spilo_store_entry correct_entry
#undef _GNU_SOURCE
#include "files.c"
#undef spilo_store_entry

// Writes at the record's current version, whatever the caller expects.
int put_unconditionally(spilo_store_call* call,
                        void* handle,
                        const char* name,
                        const char* data,
                        size_t size,
                        const char* expected) {
  Store* store = handle;
  char version[VERSION + 1];
  (void)expected;
  unlock(store, load(call, store, name));
  strcpy(version, store->version);
  return files_put(call, handle, name, data, size, version[0] != '\0' ? version : NULL);
}

// Answers each other call with the record that this handle has read before.
int get_stale(spilo_store_call* call, void* handle, const char* name) {
  static __thread int calls;
  Store* store = handle;
  if (++calls % 2 == 1 || store->size == 0) return files_get(call, handle, name);
  char version[VERSION + 1] = "";
  call->set_data(call, store->content + VERSION, (size_t)store->size - VERSION);
  call->set_version(call, memcpy(version, store->content, VERSION));
  return SPILO_STORE_OK;
}

// Repeats each tenth write, as a client library does after a lost answer.
int put_again(spilo_store_call* call,
              void* handle,
              const char* name,
              const char* data,
              size_t size,
              const char* expected) {
  static __thread int calls;
  if (++calls % 10 == 0) files_put(call, handle, name, data, size, expected);
  return files_put(call, handle, name, data, size, expected);
}

// Sees that there is no record, and writes later.
int put_after_look(spilo_store_call* call,
                   void* handle,
                   const char* name,
                   const char* data,
                   size_t size,
                   const char* expected) {
  if (expected != NULL) return files_put(call, handle, name, data, size, expected);
  if (unlock(handle, expect(call, handle, name, NULL)) != SPILO_STORE_OK)
    return SPILO_STORE_CONFLICT;
  poll(NULL, 0, 50);
  return put_unconditionally(call, handle, name, data, size, NULL);
}

int put_trimmed(spilo_store_call* call,
                void* handle,
                const char* name,
                const char* data,
                size_t size,
                const char* expected) {
  while (size > 0 && data[size - 1] == '\n') --size;
  return files_put(call, handle, name, data, size, expected);
}

int put_lowercase(spilo_store_call* call,
                  void* handle,
                  const char* name,
                  const char* data,
                  size_t size,
                  const char* expected) {
  char lower[256] = "";
  for (int i = 0; name[i] != '\0'; ++i) lower[i] = (char)tolower((unsigned char)name[i]);
  return files_put(call, handle, lower, data, size, expected);
}

// Reads the version in a second step.
int get_torn(spilo_store_call* call, void* handle, const char* name) {
  const int result = files_get(call, handle, name);
  poll(NULL, 0, 2);
  unlock(handle, load(call, handle, name));
  call->set_version(call, ((Store*)handle)->version);
  return result;
}

int remove_unconditionally(spilo_store_call* call,
                           void* handle,
                           const char* name,
                           const char* expected) {
  char version[VERSION + 1];
  (void)expected;
  unlock(handle, load(call, handle, name));
  return files_remove(call, handle, name, strcpy(version, ((Store*)handle)->version));
}

// The record that a handle has used last goes with the handle.
void close_and_forget(void* handle) {
  Store* store = handle;
  unlinkat(store->folder, store->file, 0);
  files_close(store);
}

static __thread spilo_store_call* listing;
static __thread const char* pattern;
static __thread int room;

static void add_if_fitting(spilo_store_call* call, const char* name) {
  (void)call;
  if (fnmatch(pattern, name, 0) == 0 && room-- > 0) listing->add_name(listing, name);
}

static int list_some(
    spilo_store_call* call, void* handle, const char* prefix, const char* glob, int limit) {
  spilo_store_call filter = *call;
  filter.add_name = add_if_fitting;
  listing = call, pattern = glob, room = limit;
  return files_list(&filter, handle, prefix);
}

int list_one_page(spilo_store_call* call, void* handle, const char* prefix) {
  return list_some(call, handle, prefix, "*", 1000);
}

int list_by_pattern(spilo_store_call* call, void* handle, const char* prefix) {
  char glob[256];
  snprintf(glob, sizeof glob, "%s*", prefix);
  return list_some(call, handle, "", glob, 1000000);
}

// This function is correct.
int wait_by_polling(spilo_store_call* call, void* handle, const char* name, const char* version) {
  for (int64_t left = call->limit_ms; left > 0; left -= 20) {
    if (unlock(handle, expect(call, handle, name, version)) != SPILO_STORE_OK) break;
    poll(NULL, 0, 20);
  }
  return SPILO_STORE_OK;
}

int wait_for_updates(spilo_store_call* call, void* handle, const char* name, const char* version) {
  if (version != NULL) return wait_by_polling(call, handle, name, version);
  poll(NULL, 0, (int)call->limit_ms);
  return SPILO_STORE_OK;
}

// Misses a change between its first look and its subscription.
int wait_with_gap(spilo_store_call* call, void* handle, const char* name, const char* version) {
  char later[VERSION + 1];
  if (unlock(handle, expect(call, handle, name, version)) != SPILO_STORE_OK) return SPILO_STORE_OK;
  poll(NULL, 0, 30);
  unlock(handle, load(call, handle, name));
  return wait_by_polling(call, handle, name, strcpy(later, ((Store*)handle)->version));
}

int wait_not(spilo_store_call* call, void* handle, const char* name, const char* version) {
  (void)call, (void)handle, (void)name, (void)version;
  return SPILO_STORE_OK;
}

const spilo_store_plugin* spilo_store_entry(void) {
  static spilo_store_plugin plugin;
  plugin = *correct_entry();
#ifdef MISTAKE
  plugin.MISTAKE;
#endif
  return &plugin;
}
