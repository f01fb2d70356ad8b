// Tells the user where a setting belongs, if it was written in a place where it has no effect.
#pragma once

#include <string>
#include <string_view>

namespace spilo {

enum class Document { cluster, node };  // the configuration in the store, or the file of a node

inline constexpr std::string_view misplaced = "has no effect here; it belongs to ";

// Returns a message: the text `misplaced`, followed by the place where the setting `name` belongs.
// Empty if no setting has that name. `document` is the document in which the setting was found.
std::string right_place(std::string_view name, Document document);

}  // namespace spilo
