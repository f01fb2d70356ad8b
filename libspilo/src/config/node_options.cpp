#include "config/node_options.hpp"

namespace spilo::config {

NodeOptionsPointer::NodeOptionsPointer() : options_(std::make_unique<NodeOptions>()) {}

NodeOptionsPointer::NodeOptionsPointer(const NodeOptionsPointer& other)
    : options_(std::make_unique<NodeOptions>(*other.options_)) {}

NodeOptionsPointer& NodeOptionsPointer::operator=(const NodeOptionsPointer& other) {
  if (this != &other) *options_ = *other.options_;
  return *this;
}

NodeOptionsPointer::~NodeOptionsPointer() = default;

bool NodeOptionsPointer::operator==(const NodeOptionsPointer& other) const {
  return *options_ == *other.options_;
}

}  // namespace spilo::config
