// Finds in SQL text the session state that no view of PostgreSQL lists.
//
// The lexer also looks inside strings and comments. So it sees the body of a DO block, and neither
// an encoding nor standard_conforming_strings can make it miss a word. A surplus finding costs at
// most the move of a session.
#pragma once

#include <initializer_list>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "proxy/reason.hpp"

namespace router::proxy {

inline constexpr std::size_t most_names = 1000;
using Names = std::set<std::string>;

// True for the parameter that sets the random seed.
bool is_seed(std::string_view name);
// True if the first statement of the text begins with one of these keywords, given in lower case.
bool has_verb(std::string_view sql, std::initializer_list<std::string_view> verbs);

struct Findings {
  Names names;  // of custom parameters, in lower case
  // The numbers of the parameters ($1) that carry such a name. True: its setting can outlast the
  // transaction.
  std::map<std::size_t, bool> name_parameters;
  std::optional<Reason> obstacle;
  // The text has lastval, currval or DEALLOCATE, with which a driver completes an INSERT.
  bool follows_insert = false;

  // Takes the name of any parameter that a client sets or reads.
  void add_name(std::string_view name);
  bool operator==(const Findings&) const = default;
};

class Lexer {
 public:
  // The findings do not depend on how the text is cut into parts.
  void feed(std::string_view part, bool last, Findings& findings);

 private:
  struct Read {
    char last = ' ';
    bool after_name = false, has_comment = false;
  };
  Read read_;  // about the text before `undecided_`
  std::string undecided_;
};

}  // namespace router::proxy
