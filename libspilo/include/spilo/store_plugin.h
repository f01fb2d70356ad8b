/// \file
/// The interface of a store plug-in (C99).
///
/// A plug-in keeps *records*: bytes under a name, with a version. It reads a record, and writes it
/// if it is unchanged. The library adds keys, leases, fencing tokens, watches, threads and timeouts.
/// A plug-in is a shared library that defines spilo_store_entry(). It links nothing of libspilo.
/// backends/plugin/README.md is the guide, and `spiloctl check-store` tests a plug-in.
///
/// **The store must guarantee:**
/// 1. `get` and `put` are linearizable for one name. A record of 256 KiB fits.
/// 2. An acknowledged `put` survives crashes, and the store's own failover.
/// 3. A version never returns for other content, even after the record was removed.
/// 4. Only #SPILO_STORE_UNKNOWN leaves open whether a `put` was done. The plug-in never repeats a
///    `put`, and switches off the retries of its client library.
///
/// **Threads.** The functions may block. They run on threads of the library, with signals blocked.
/// Each handle stays on one thread, and several handles are used at the same time. If a call
/// takes too long, the library goes on without its result, and opens another handle. The process
/// can end during a call.
///
/// **Memory.** Arguments, also `call`, are valid until the function returns. The library copies
/// each result.
///
/// **Later releases** add members at the end of the structs. The library reads only `size` bytes
/// of a plug-in's struct, and takes the missing members for null. A plug-in compares the `size` of
/// a call before it uses a member that came later.
#ifndef SPILO_STORE_PLUGIN_H
#define SPILO_STORE_PLUGIN_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// The version of this interface. It changes only if older plug-ins can no longer work.
#define SPILO_STORE_INTERFACE 1

/// The results of a plug-in's functions. Any other number counts as #SPILO_STORE_UNKNOWN.
enum spilo_store_result {
  SPILO_STORE_OK = 0,
  SPILO_STORE_NOT_FOUND = 1,    ///< `get`: there is no such record
  SPILO_STORE_CONFLICT = 2,     ///< the record does not have the expected version; not done
  SPILO_STORE_UNAVAILABLE = 3,  ///< the request was not sent, or was refused; certainly not done
  SPILO_STORE_DENIED = 4,       ///< the login or a permission is missing; certainly not done
  SPILO_STORE_INVALID = 5,      ///< the settings are wrong; certainly not done
  SPILO_STORE_UNKNOWN = 6       ///< any other failure; a write may have been done
};

/// One call of a plug-in's function: its time limit, and the functions that take its results.
typedef struct spilo_store_call spilo_store_call;
struct spilo_store_call {
  size_t size;       ///< of this struct in the library
  int64_t limit_ms;  ///< the call should return within this time; 1 to 60,000
  void (*set_data)(spilo_store_call* call, const void* data, size_t size);
  void (*set_version)(spilo_store_call* call, const char* version);  ///< any text but ""
  void (*add_name)(spilo_store_call* call, const char* name);
  /// The cause of a failure and its cure, for the log. It must not contain a secret.
  void (*set_error)(spilo_store_call* call, const char* text);
};

/// The functions of a plug-in. Each `int` is a #spilo_store_result. Only `wait` may be null.
typedef struct spilo_store_plugin {
  uint32_t interface_version;  ///< #SPILO_STORE_INTERFACE
  uint32_t size;               ///< `sizeof(spilo_store_plugin)`

  /// Makes a handle, without connecting. `names` and `values` are the keys of the plug-in's section
  /// in the configuration, and end with null. A list or a mapping is given as JSON. A URL
  /// `NAME://…` is given whole, as the key `url`. After a failure, the library does not call
  /// `close`, and tries again later.
  int (*open)(spilo_store_call* call,
              const char* const* names,
              const char* const* values,
              void** handle);
  void (*close)(void* handle);

  /// Reads a record, and calls `set_data` and `set_version`. A name is a text such as
  /// "service/demo". The data is UTF-8 text without NUL.
  int (*get)(spilo_store_call* call, void* handle, const char* name);
  /// Writes a record if it has the version `expected`, and calls `set_version`. If `expected` is
  /// null, the record must not exist. A NUL follows the `size` bytes of `data`.
  int (*put)(spilo_store_call* call,
             void* handle,
             const char* name,
             const char* data,
             size_t size,
             const char* expected);
  /// Deletes a record if it has the version `expected`. Only `spiloctl check-store` calls this.
  int (*remove)(spilo_store_call* call, void* handle, const char* name, const char* expected);
  /// Calls `add_name` with each whole name that begins with `prefix`.
  int (*list)(spilo_store_call* call, void* handle, const char* prefix);
  /// Returns #SPILO_STORE_OK as soon as the record may have another version than `version`, also if
  /// it has one already, and at the time limit. `version` is null if the record did not exist.
  /// Without this function, the library reads the record four times a second.
  int (*wait)(spilo_store_call* call, void* handle, const char* name, const char* version);
} spilo_store_plugin;

/// The one function that a plug-in exports. The result must stay valid for good.
__attribute__((visibility("default"))) const spilo_store_plugin* spilo_store_entry(void);

/// Adds a store to this process without a shared library. `name` becomes its section and its URL
/// scheme. This function is in `libspilo.so.1`, and reports errors as those of spilo/spilo.h do.
/// Since 0.4.0.
int spilo_register_store(const char* name, const spilo_store_plugin* plugin, char** error);

#ifdef __cplusplus
}
#endif
#endif
