// The only source of random numbers in a simulation. It gives the same numbers for a seed on every
// compiler and platform, unlike the distributions of <random>.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>
#include <vector>

#include "spilo/core/time.hpp"

namespace spilo::testing {

// SplitMix64. Not for cryptography. A copy of a generator gives the same further numbers as the
// original.
class Rng {
 public:
  explicit Rng(std::uint64_t seed) : state_(seed) {}

  std::uint64_t next() noexcept {
    std::uint64_t z = (state_ += 0x9e3779b97f4a7c15u);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return z ^ (z >> 31);
  }
  // A number from 0 to n-1; 0 if n is 0. The remainder makes small numbers slightly more likely,
  // which does not matter for n below 2^32.
  std::uint64_t below(std::uint64_t n) noexcept { return n == 0 ? 0 : next() % n; }
  // A number from `first` to `last`, both included.
  std::int64_t between(std::int64_t first, std::int64_t last) noexcept {
    return last <= first
               ? first
               : first +
                     static_cast<std::int64_t>(below(static_cast<std::uint64_t>(last - first) + 1));
  }
  Duration between(Duration first, Duration last) noexcept {
    return Duration(between(first.count(), last.count()));
  }
  bool chance(unsigned permille) noexcept { return below(1000) < permille; }
  template <class T>
  const T& pick(const std::vector<T>& choices) noexcept {
    return choices[static_cast<std::size_t>(below(choices.size()))];
  }
  // Returns a separate generator for one purpose. If the code for this purpose later needs more
  // random numbers, all other code still gets the same numbers as before.
  Rng fork(std::string_view purpose) noexcept {
    std::uint64_t hash = 0xcbf29ce484222325u;
    for (const char c : purpose) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3u;
    return Rng(next() ^ hash);
  }

 private:
  std::uint64_t state_;
};

}  // namespace spilo::testing
