// Errors are values: every operation of the library that can fail returns Result<T>. Exceptions are
// thrown only for bugs and if there is no memory. They never pass through a port (an interface in
// ports/).
#pragma once

#include <boost/assert/source_location.hpp>
#include <boost/system/error_code.hpp>
#include <boost/system/result.hpp>
#include <optional>
#include <string>
#include <string_view>

namespace spilo {

// The kinds of errors. From the kind, a caller knows whether the operation took effect, whether it
// should be repeated, and whether the call itself was wrong.
enum class errc {
  not_found = 1,     // the key or object does not exist
  conflict,          // a condition did not hold; nothing was done
  session_lost,      // our session or lease is gone, with everything that was bound to it
  unavailable,       // not sent, or refused by the server; nothing was done, so retry later
  ambiguous,         // sent, but not answered; it may have been done
  timed_out,         // a read or a wait reached its deadline
  cancelled,         // the caller cancelled the operation
  denied,            // authentication or authorisation
  protocol,          // the answer cannot be understood
  invalid_argument,  // the call itself is wrong
  unsupported,       // this backend cannot do that
  command_failed,    // a child process or SQL command failed
};

const boost::system::error_category& spilo_category() noexcept;
boost::system::error_code make_error_code(errc code) noexcept;

// How a connection or a write has failed, for callers to which the kind of the error says too little.
enum class Symptom {
  unknown,
  connection_refused,  // no program listens at the address
  no_connection,       // the deadline passed before the connection was open
  handshake_ended,     // the peer closed the connection during the TLS handshake
  connection_lost,     // the connection ended before the answer was complete
  tls_failed,          // the peer's certificate is not trusted, or the peer does not speak our TLS
  disk_full,           // a file system has no room for the write
};

enum class Reason;  // spilo/expected.hpp

// An error code for programs, and a text for people. The text says what was tried, on which object,
// and what the answer was.
class Error {
 public:
  Error() = default;
  Error(errc code, std::string detail = {});
  Error(errc code, std::string detail, Symptom symptom);
  Error(boost::system::error_code code, std::string detail = {});

  boost::system::error_code code() const noexcept { return code_; }
  const std::string& detail() const noexcept { return detail_; }
  Symptom symptom() const noexcept { return symptom_; }
  std::optional<Reason> reason() const noexcept { return reason_; }
  bool is(errc code) const noexcept { return code_ == make_error_code(code); }
  Error in(std::string_view what) const;  // "what: detail"; all else is kept
  Error because(Reason reason) const;     // the same error with this reason
  std::string text() const;               // "detail [meaning of the code]"
  bool operator==(const Error&) const = default;

 private:
  boost::system::error_code code_;
  std::string detail_;
  Symptom symptom_ = Symptom::unknown;
  std::optional<Reason> reason_;
};

// Result::value() calls this if the result is an error. This is a bug in the caller, which must
// check has_value() first.
[[noreturn]] void throw_exception_from_error(const Error& error,
                                             const boost::source_location& where);

// Either a value or an Error. With Boost 1.81, error() returns a copy, and Error needs a default
// constructor.
template <class T>
using Result = boost::system::result<T, Error>;

// Returns true if the error proves that the write did not take effect.
bool is_certain(const Error& error) noexcept;

}  // namespace spilo

template <>
struct boost::system::is_error_code_enum<spilo::errc> : std::true_type {};
