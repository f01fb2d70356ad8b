// Counts the users of a limited resource.
#pragma once

#include <memory>

namespace router::proxy {

// One of a limited number of places. It is free again when this object ends.
class Seat {
 public:
  explicit Seat(std::shared_ptr<int> taken) : taken_(std::move(taken)) { ++*taken_; }
  Seat(Seat&&) = default;
  Seat& operator=(Seat&&) = delete;
  ~Seat() {
    if (taken_) --*taken_;
  }

 private:
  std::shared_ptr<int> taken_;
};

class Seats {
 public:
  int taken() const { return *taken_; }
  Seat take() { return Seat(taken_); }

 private:
  std::shared_ptr<int> taken_ = std::make_shared<int>(0);
};

}  // namespace router::proxy
