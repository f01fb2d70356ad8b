// Patroni and proxies send no ReplyCode.
#pragma once

#include "control/base/cluster.hpp"

namespace spilo::control {

// Derives the code from the status and the sentences of such an answer.
ReplyCode code_of_uncoded(const Answer& answer);

}  // namespace spilo::control
