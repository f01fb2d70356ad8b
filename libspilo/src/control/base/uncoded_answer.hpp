// Patroni and proxies send no ReplyCode and no Reason.
#pragma once

#include "control/base/cluster.hpp"

namespace spilo::control {

// Derives the code from the status and the sentences of such an answer.
ReplyCode code_of_uncoded(const Answer& answer);
Reason reason_of_uncoded(const Answer& answer);

}  // namespace spilo::control
