// Lets each folder write only its own part of the state.
//
// Code passes the state on as a Writable, which shows no field. Each folder declares an Owner named
// `owned` in its namespace, and `owned(memory)` is the struct of that folder. So a write to a field
// of another folder does not compile: call a function of that folder instead.
#pragma once

#include <type_traits>

#include "ha/facts.hpp"

namespace spilo::ha {

template <class State>
class Writable {
 public:
  Writable(State& state) noexcept : state_(state) {}

 private:
  template <class...>
  friend class Owner;
  State& state_;
};

// Each of `Parts` is a base class of Facts or of Memory.
template <class... Parts>
class Owner : public Owner<Parts>... {
 public:
  using Owner<Parts>::operator()...;
};

template <class Part>
class Owner<Part> {
  using State = std::conditional_t<std::is_base_of_v<Part, Facts>, Facts, Memory>;

 public:
  Part& operator()(Writable<State> state) const noexcept { return state.state_; }
};

}  // namespace spilo::ha
