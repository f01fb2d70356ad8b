#include "backup/tool/backup_contents.hpp"

#include "backup/engine/tools.hpp"
#include "common/system/failure.hpp"

namespace backup {

using namespace common;

BackupContents::BackupContents(const std::string& config, const Backup& backup) {
  const auto about = run(pgbackrest(config, {"--set=" + backup.label, "--output=json", "info"}),
                         std::chrono::minutes(2));
  const auto parsed = spilo::json::parse(about.last_line());
  if (!about.ok() || !parsed || !parsed->is_array())
    fail("the repository does not answer: {}", about.words());

  const auto items = [](const spilo::json::Value* list) {
    return list != nullptr && list->is_array() ? *list->as_array() : spilo::json::Array();
  };
  const auto oid = [](const spilo::json::Value& item) {
    return std::to_string(item.get_int("oid").value_or(0));
  };
  for (const auto& one_stanza : items(&*parsed))
    for (const auto& one : items(one_stanza.find("backup"))) {
      for (const auto& space : items(one.find("tablespace")))
        tablespaces[oid(space)] = space.get_string("destination");
      for (const auto& database : items(one.find("database-ref")))
        databases[oid(database)] = database.get_string("name");
    }
}

}  // namespace backup
