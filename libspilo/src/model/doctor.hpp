// The findings of `spiloctl doctor`. libspilo/manual/doctor.md lists the codes, which never change.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/json.hpp"

namespace spilo::doctor {

enum class Level { problem, advice, not_checked };

struct Check {
  const char* code;
  Level level = Level::problem;
};

namespace check {
inline constexpr Check synchronous_mode{"synchronous-mode"};
inline constexpr Check synchronous_standby{"synchronous-standby"};
inline constexpr Check synchronous_strict{"synchronous-strict", Level::advice};
inline constexpr Check synchronous_commit{"synchronous-commit"};
inline constexpr Check server_module{"server-module"};
inline constexpr Check unknown_library{"unknown-library", Level::advice};
inline constexpr Check use_slots{"use-slots"};
inline constexpr Check standby_name{"standby-name"};
inline constexpr Check unlisted_slot{"unlisted-slot"};
inline constexpr Check slot_copy{"slot-copy"};
inline constexpr Check slot_lost{"slot-lost"};
inline constexpr Check slot_plugin{"slot-plugin"};
inline constexpr Check consumer_ahead{"consumer-ahead"};
inline constexpr Check consumer_stalled{"consumer-stalled"};
inline constexpr Check consumer_version{"consumer-version", Level::advice};
inline constexpr Check unfit{"unfit"};
inline constexpr Check late_replica{"late-replica", Level::advice};
inline constexpr Check too_few_slots{"too-few-slots"};
inline constexpr Check no_free_slot{"no-free-slot", Level::advice};
inline constexpr Check silence_timeout{"silence-timeout", Level::advice};
inline constexpr Check paused{"paused"};
inline constexpr Check upgrade_open{"upgrade-open", Level::advice};
inline constexpr Check fsync{"fsync"};
inline constexpr Check full_page_writes{"full-page-writes"};

inline constexpr Check zone_missing{"zone-missing"};
inline constexpr Check zone_commits{"zone-commits"};
inline constexpr Check zone_leader{"zone-leader"};
inline constexpr Check zone_store{"zone-store"};
inline constexpr Check zone_vacant{"zone-vacant", Level::advice};
inline constexpr Check upstream_absent{"upstream-absent", Level::advice};

inline constexpr Check max_connections{"max-connections"};
inline constexpr Check alter_system{"alter-system", Level::advice};
inline constexpr Check overridden_setting{"overridden-setting", Level::advice};
inline constexpr Check unknown_setting{"unknown-setting", Level::advice};

inline constexpr Check distribution_service{"distribution-service"};
inline constexpr Check guard_off{"guard-off"};
inline constexpr Check guard_priority{"guard-priority"};
inline constexpr Check clock_slew{"clock-slew"};
inline constexpr Check host_name{"host-name", Level::advice};
inline constexpr Check fstab{"fstab"};
inline constexpr Check disk_space{"disk-space"};
inline constexpr Check system_tools{"system-tools"};
inline constexpr Check selinux{"selinux", Level::advice};

inline constexpr Check store_members{"store-members"};
inline constexpr Check store_version{"store-version"};
inline constexpr Check store_hosts{"store-hosts", Level::advice};
inline constexpr Check store_timing{"store-timing", Level::advice};
inline constexpr Check store_open{"store-open"};
inline constexpr Check store_tls{"store-tls", Level::advice};
inline constexpr Check store_certificate{"store-certificate"};

inline constexpr Check rest_authentication{"rest-authentication"};
inline constexpr Check rest_tls{"rest-tls", Level::advice};
inline constexpr Check postgres_tls{"postgres-tls", Level::advice};
inline constexpr Check example_password{"example-password"};
inline constexpr Check login_refused{"login-refused"};
inline constexpr Check hba_trust{"hba-trust"};
inline constexpr Check hba_superuser{"hba-superuser"};
inline constexpr Check hba_router{"hba-router"};

inline constexpr Check wal_archive{"wal-archive"};
inline constexpr Check backup{"backup"};
inline constexpr Check backup_verification{"backup-verification"};
inline constexpr Check backup_unverified{"backup-unverified", Level::advice};
inline constexpr Check restore_command{"restore-command"};

// These stand for all checks of their subject.
inline constexpr Check cluster{"cluster", Level::not_checked};
inline constexpr Check member{"member", Level::not_checked};
inline constexpr Check server{"server", Level::not_checked};
inline constexpr Check machine{"machine", Level::not_checked};
}  // namespace check

struct Finding {
  std::string code;  // a text, because a newer agent can have further checks
  Level level = Level::problem;
  std::string member;  // empty: the cluster as a whole
  std::string problem;
  std::string fix;
};

// Collects the findings about one member, or about the cluster.
struct Findings {
  void add(Check check, std::string problem, std::string fix) {
    all.push_back({check.code, check.level, member, std::move(problem), std::move(fix)});
  }
  void skip(Check check, std::string reason, std::string fix) {
    add({check.code, Level::not_checked}, std::move(reason), std::move(fix));
  }

  std::string member = {};
  std::vector<Finding> all = {};
};

constexpr std::string_view name_of(Level level) noexcept {
  return level == Level::problem ? "problem" : level == Level::advice ? "advice" : "not_checked";
}

inline json::Value findings_json(const std::vector<Finding>& findings) {
  auto out = json::Value::array();
  for (const auto& one : findings) {
    auto row = json::Value::object();
    row.set("code", one.code).set("level", name_of(one.level)).set("member", one.member);
    out.push(row.set("problem", one.problem).set("fix", one.fix));
  }
  return out;
}

}  // namespace spilo::doctor
