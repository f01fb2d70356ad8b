// The return type of every asynchronous operation of the library.
#pragma once

#include <boost/asio/awaitable.hpp>

#include "spilo/core/error.hpp"

namespace spilo {

// An operation completes with a value or an Error. It throws only for broken invariants and
// bad_alloc.
//
// Parameters are passed by value, because the body of the coroutine starts later than the call, and
// a reference might be invalid by then.
template <class T>
using Async = boost::asio::awaitable<Result<T>>;

}  // namespace spilo
