// Carries names of any encoding through JSON, which must be UTF-8.
//
// A name in a shared catalog has the encoding of the database in which it was created, and
// PostgreSQL does not record which. So the agent's sessions convert nothing. In JSON, each byte that
// is not UTF-8 becomes a private-use character. The name keeps that form in the store.
#pragma once

#include <string>
#include <string_view>

#include "spilo/core/json.hpp"

namespace spilo::pg {

// Parses a value in an answer of PostgreSQL. NULL, which is an empty text, becomes null.
Result<json::Value> parse_server_json(std::string_view text);
// Returns the bytes that PostgreSQL has for a text from such a value. Other texts stay as they are.
std::string original_bytes(std::string_view text);

}  // namespace spilo::pg
