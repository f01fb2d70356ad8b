// Two questions about a request that a hold keeps from the server. They look for single words, and
// the session's state never depends on an answer.
#pragma once

#include "proxy/state.hpp"

namespace router::proxy {

// `input` begins with a request. Returns false only if that request has no BEGIN so far.
bool may_begin_transaction(std::string_view input, const SessionState& state);
// True for a short message with lastval, currval or DEALLOCATE, which drivers send after an INSERT.
bool follows_insert(const Piece& piece, const SessionState& state);

}  // namespace router::proxy
