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
//
// In an expression with co_await, do not create aggregates such as `Point{1, 2}`: g++ 12 destroys
// these temporaries twice (see tests/compiler). Names, literals and classes with constructors are
// safe.
template <class T>
using Async = boost::asio::awaitable<Result<T>>;

}  // namespace spilo
