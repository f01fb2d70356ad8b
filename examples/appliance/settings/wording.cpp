#include "appliance/settings/wording.hpp"

namespace appliance {

backup::FieldNames wording_for(const std::string& variable) {
  using enum backup::BackupField;
  const bool chart = variable == "HELM_RELEASE";
  backup::FieldNames out{{{scope, chart ? "release name" : "SCOPE"},
                          {suffix, chart ? "backups.suffix" : "WAL_BUCKET_SCOPE_SUFFIX"},
                          {passphrase, "BACKUP_PASSPHRASE"},
                          {source_scope, chart ? "clone.release" : "CLONE_SCOPE"},
                          {source_suffix, chart ? "clone.suffix" : "CLONE_WAL_BUCKET_SCOPE_SUFFIX"},
                          {source_passphrase, "CLONE_BACKUP_PASSPHRASE"},
                          {target_time, chart ? "clone.time" : "CLONE_TARGET_TIME"}}};

  // Such a variable names the whole path, so WAL_BUCKET_SCOPE_SUFFIX has no effect.
  if (variable.ends_with("PREFIX")) out.names[suffix] = "suffix at the end of " + variable;
  return out;
}

}  // namespace appliance
