// Questions about requests that no server can answer now.
#pragma once

#include "proxy/state.hpp"

namespace router::proxy {

// `input` begins with a request. Returns false only if that request has no BEGIN so far.
bool may_begin_transaction(std::string_view input, const SessionState& state);
// True for a short message with lastval, currval or DEALLOCATE, which drivers send after an INSERT.
bool follows_insert(const Piece& piece, const SessionState& state);

// These take whole messages, and look at the first words of each statement that the messages run.
bool begins_transaction(std::string_view requests, const SessionState& state);
bool commits_transaction(std::string_view requests, const SessionState& state);
bool rolls_back_transaction(std::string_view requests, const SessionState& state);
// COMMIT PREPARED or ROLLBACK PREPARED.
bool finishes_prepared_transaction(std::string_view requests, const SessionState& state);
bool only_controls_transaction(std::string_view requests, const SessionState& state);

}  // namespace router::proxy
