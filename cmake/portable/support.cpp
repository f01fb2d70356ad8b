// The code that a portable build has in place of libfmt.so and of the functions that RHEL 9's
// libstdc++ lacks.
#include <cxxabi.h>
#include <fmt/format-inl.h>
#include <pthread.h>

#include <condition_variable>
#include <exception>
#include <ios>
#include <mutex>
#include <string>

// fmt's other headers only declare these templates.
namespace fmt::detail {
template locale_ref::locale_ref(const std::locale&);
template std::locale locale_ref::get<std::locale>() const;
template thousands_sep_result<char> thousands_sep_impl<char>(locale_ref);
template char decimal_point_impl<char>(locale_ref);
template dragonbox::decimal_fp<float> dragonbox::to_decimal<float>(float) noexcept;
template dragonbox::decimal_fp<double> dragonbox::to_decimal<double>(double) noexcept;
}  // namespace fmt::detail

// GCC 12 gave std::condition_variable::wait() a new symbol version, which RHEL 9 lacks. The linker
// sends the calls here.
void wait_on_condition(std::condition_variable& condition,
                       std::unique_lock<std::mutex>& lock) asm("__wrap_" SPILO_WAIT_SYMBOL);

void wait_on_condition(std::condition_variable& condition, std::unique_lock<std::mutex>& lock) {
  ::pthread_cond_wait(condition.native_handle(), lock.mutex()->native_handle());
}

#if _GLIBCXX_RELEASE >= 13  // clang can use the headers of an older GCC
template void std::string::_M_replace_cold(char*, size_t, const char*, size_t, size_t);
#endif

// The compiler calls this when an exception leaves a function with noexcept.
extern "C" [[noreturn]] void __cxa_call_terminate(void* exception) noexcept {
  if (exception != nullptr) abi::__cxa_begin_catch(exception);
  std::terminate();
}

// <iostream> refers to this symbol, to demand a libstdc++ that initialises std::cout by itself.
void streams_are_initialised() asm("_ZSt21ios_base_library_initv");
void streams_are_initialised() {}
[[gnu::init_priority(101)]] static const std::ios_base::Init streams;
