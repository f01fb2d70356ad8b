// What the parts of a PgController share. Only the objects in a Context, and those that they use, take
// their references one by one.
#pragma once

#include <functional>
#include <string>

#include "base/background.hpp"
#include "base/programs.hpp"
#include "datadir/data_directory.hpp"
#include "model/dynamic_config.hpp"
#include "server/local_session.hpp"

namespace spilo::pg {

// This struct, and each object that it names, must outlive the parts.
struct Context {
  const PgOptions& options;  // `local` with what `dynamic` adds
  const PgOptions& local;
  const DynamicConfig& dynamic;
  const Places& places;
  DataDirectory& data;
  Programs& programs;
  Postmaster& postmaster;
  LocalSession& session;
  Clock& clock;
  Background& background;
  const Logger& log;
  const std::function<void(std::string)>& say;  // gets the progress of long steps
};

// Gives a part the references of a Context as its own members.
class Part {
 public:
  explicit Part(const Context& context) : context_(context) {}

 protected:
  const Context& context_;
  const PgOptions& options_ = context_.options;
  const DynamicConfig& dynamic_ = context_.dynamic;
  const Places& places_ = context_.places;
  DataDirectory& data_ = context_.data;
  Programs& programs_ = context_.programs;
  Postmaster& postmaster_ = context_.postmaster;
  LocalSession& session_ = context_.session;
  Clock& clock_ = context_.clock;
  Background& background_ = context_.background;
  const Logger& log_ = context_.log;
  const std::function<void(std::string)>& say_ = context_.say;
};

}  // namespace spilo::pg
