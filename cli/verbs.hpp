// The commands of spiloctl with their options and help texts.
#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <string>

#include "cli/commands/commands.hpp"

namespace spilo::cli {

struct Line {  // the command line as it is being read
  GlobalOptions global;
  VerbOptions verb;
  std::string format;
  bool has_result = false;     // the command's only formats are text, and the CommandResult as JSON
  bool shares_output = false;  // standard output belongs to another program
  std::function<Exit(App&)> chosen;
  std::string text;  // for the list of events; empty: the command changes nothing in a cluster
};

// Adds all commands to the parser. Parsing then fills `line`.
void add_verbs(CLI::App& root, Line& line);

}  // namespace spilo::cli
