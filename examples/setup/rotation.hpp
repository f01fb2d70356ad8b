// The part of `install` in a rotation of the passwords. Agents and routers first get files with both
// passwords, and use the one that works. When all have them, one transaction changes the roles.
#pragma once

#include "setup/installation.hpp"

namespace setup {

// With this tag, a member shows that its agent has loaded the passwords of a rotation.
constexpr const char* rotation_tag = "rotation";

// Names the rotation of an account in a node's file, such as "router". Empty: the file has none.
std::string rotation_of(const Value& node, const std::string& account);

// Objects to a bundle that would take the password that works away from this node.
void check_passwords(Objections& out, const Installation& installation);

// Changes the roles if all agents and routers know both passwords. Otherwise prints the missing ones.
void complete_rotation(const Bundle& bundle);

}  // namespace setup
