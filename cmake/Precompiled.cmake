# With SPILO_PRECOMPILE (see Defaults.cmake) the external headers that nearly every file includes are parsed only once.
# A precompiled header can only be used with the same compile options. So there is one for the products, and one for the tests, which are not
# optimised. The arguments after `kind` are compile options.
function(spilo_precompile kind)
  if(NOT SPILO_PRECOMPILE)
    return()
  endif()
  set(source ${PROJECT_BINARY_DIR}/precompiled.cpp)
  file(CONFIGURE OUTPUT ${source} CONTENT "")
  add_library(spilo_precompiled_${kind} OBJECT EXCLUDE_FROM_ALL ${source})
  set_target_properties(spilo_precompiled_${kind} PROPERTIES UNITY_BUILD OFF)
  target_compile_options(spilo_precompiled_${kind} PRIVATE ${ARGN})
  target_link_libraries(spilo_precompiled_${kind} PRIVATE Boost::headers fmt::fmt Threads::Threads spilo_warnings spilo_sanitizers)
  target_precompile_headers(spilo_precompiled_${kind} PRIVATE
    <algorithm> <array> <chrono> <cstdint> <deque> <filesystem> <fstream> <functional> <map> <memory> <optional> <random> <set> <span> <sstream>
    <string> <string_view> <utility> <variant> <vector> <fmt/format.h> <boost/system/result.hpp>
    <boost/asio/any_completion_handler.hpp> <boost/asio/any_io_executor.hpp> <boost/asio/as_tuple.hpp> <boost/asio/awaitable.hpp>
    <boost/asio/bind_cancellation_slot.hpp> <boost/asio/cancellation_signal.hpp> <boost/asio/co_spawn.hpp> <boost/asio/deferred.hpp>
    <boost/asio/experimental/parallel_group.hpp> <boost/asio/io_context.hpp> <boost/asio/ip/tcp.hpp>
    <boost/asio/posix/stream_descriptor.hpp> <boost/asio/post.hpp> <boost/asio/steady_timer.hpp> <boost/asio/this_coro.hpp>
    <boost/asio/use_awaitable.hpp> <boost/asio/write.hpp>)
endfunction()
spilo_precompile(product)
function(spilo_precompiled target kind)
  if(NOT SPILO_PRECOMPILE)
    return()
  endif()
  target_precompile_headers(${target} REUSE_FROM spilo_precompiled_${kind})
  get_target_property(type ${target} TYPE)
  if(type STREQUAL "EXECUTABLE")
    # The header was compiled for a library. This option comes after CMake's -fPIE, and replaces it.
    target_compile_options(${target} PRIVATE -fPIC)
  endif()
endfunction()
