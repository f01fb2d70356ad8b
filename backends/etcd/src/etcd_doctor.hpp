// The checks of `spiloctl doctor` for this store.
#pragma once

#include "ports/store_doctor.hpp"

namespace spilo::etcd {

extern const doctor::StoreDoctor store_doctor;

// `variables` is etcd's page /debug/vars. etcd shows its timings nowhere else.
std::optional<Duration> election_timeout_in(const json::Value& variables);

}  // namespace spilo::etcd
