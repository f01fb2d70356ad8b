// Checks a plug-in's functions directly, so that a failure names the guarantee that is broken.
#include <algorithm>
#include <map>
#include <random>

#include "../plugin/src/plugin_record.hpp"
#include "config/store_settings.hpp"
#include "plugin_bench.hpp"
#include "store_check.hpp"

namespace spilo::check {
namespace {

void reads_are_current(PluginBench& bench) {
  bench.demand_all_see("", "", "get shows a record that was never written");
  std::string version;
  for (std::size_t i = 0; i < 20; ++i) {
    const auto data = fmt::format("write {:02}", i);
    version = bench.put(i, data, version);
    bench.demand_all_see(data,
                         version,
                         "a get after an acknowledged put shows other data or another version. "
                         "Does the plug-in read from a cache or a replica?");
  }
}

void records_outlive_handles(PluginBench& bench) {
  std::string version;
  for (std::size_t i = 0; i < PluginBench::count; ++i) {
    const auto data = fmt::format("write {}", i);
    version = bench.put(i, data, version);
    bench.reopen(i);
    bench.demand_all_see(data, version, "a record has changed when a handle was closed or opened");
  }
  for (std::size_t i = 0; i < PluginBench::count; ++i) bench.reopen(i);
  demand(bench.get(1).version == version, "a record has changed when all handles were closed");
  let_pass(std::chrono::seconds(5));
  demand(bench.get(1).version == version, "a record has changed or expired without a write");
}

void writes_are_conditional(PluginBench& bench) {
  // A counter gets a further digit, so a comparison of only the beginning shows.
  std::vector<std::string> versions{""};
  for (std::size_t i = 0; i < 20; ++i)
    versions.push_back(bench.put(0, fmt::format("write {}", i), versions.back()));

  for (std::size_t i = 0; i + 1 < versions.size(); ++i) {
    const auto rule =
        fmt::format("a put that expects {} must change nothing, and return SPILO_STORE_CONFLICT",
                    i == 0 ? "no record" : "an old version");
    for (const auto& data : {"wrong", "write 19"}) {
      const auto answer = bench.ask(i, {PluginCall::put, bench.name, versions[i], data});
      const auto seen = bench.get(i + 1);
      demand(answer.result == SPILO_STORE_CONFLICT && seen.data == "write 19" &&
                 seen.version == versions.back(),
             rule);
    }
  }

  // A version that this record has never had: a comparison with `<` would accept it.
  const auto other = bench.name + "-other";
  const auto first = bench.put(0, "other", "", other);
  const auto later = bench.put(0, "later", versions.back());
  demand(later == first || bench.try_put(1, "wrong", later, other).empty(),
         "a put that expects the version of another record must return SPILO_STORE_CONFLICT");
}

void data_return_unchanged(PluginBench& bench) {
  std::vector<std::string> samples{
      R"(it's "a", \ \\ \n \x41 \u0041 %s %41 + $1 ? <a>&amp; ; -- {"a": 1})",
      "Grüße, € and \U0001F418",
      " \tlines\r\nand\nspaces \x01\x7f \n",
      R"({"b":1,  "a":1.0, "a":2})",
      "007",
      ""};
  // Random letters can't be compressed. Each sample is followed by a shorter one.
  std::minstd_rand random;
  for (const int size : {256 * 1024, 65'536, 256 * 1024, 4'096, 1'024, 256, 1}) {
    auto& text = samples.emplace_back();
    for (int i = 0; i < size; ++i) text += static_cast<char>(' ' + random() % 95);
  }

  std::string version;
  for (std::size_t i = 0; i < samples.size(); ++i) {
    const auto& data = samples[i];
    const auto other = fmt::format("{}-{:02}", bench.name, i);
    version = bench.put(i, data, version);
    bench.put(i, data, "", other);
    const auto updated = bench.get(i + 1);
    demand(updated.data == data && updated.version == version && bench.get(i, other).data == data,
           fmt::format("get does not show the {} bytes that were written: {:?}",
                       data.size(),
                       data.substr(0, 60)));
  }
}

// A store may refuse an unusual name with SPILO_STORE_INVALID, but must not take it for another one.
void names_are_distinct(PluginBench& bench) {
  const std::string padding(120, 'n');
  std::vector<std::string> endings{"", "-a", "-A", "_a", ".a", "-b.b", "-b-b", "-b_b", "-bb"};
  endings.insert(endings.end(), {"-b/b", "-c/b", "-b b", "-b+b", "-b'b", "-a?b", "-a#b", "-b:b"});
  endings.insert(endings.end(), {"-ä", "-ö", padding + "1", padding + "2"});
  const auto shown = [](const std::string& record) { return fmt::format("{:?}", record); };

  std::map<std::string, std::string> versions;
  for (const auto& ending : endings) {
    const auto record = bench.name + ending;
    auto answer = bench.ask(0, {PluginCall::put, record, "", record});
    if (answer.result == SPILO_STORE_INVALID && !ending.empty()) continue;
    demand(answer.result != SPILO_STORE_CONFLICT,
           "the plug-in takes the name " + shown(record) + " for that of another record");
    versions[record] = succeeded(std::move(answer), "a put of " + shown(record)).version;
  }

  const auto listed = succeeded(bench.ask(1, {PluginCall::list, bench.name}), "list").names;
  for (const auto& [record, version] : versions) {
    const auto seen = bench.get(0, record);
    demand(seen.data == record && seen.version == version,
           "a call for another name has changed the record " + shown(record));
    demand(std::ranges::contains(listed, record), "list does not give the name " + shown(record));
    bench.remove(1, bench.put(1, "changed", version, record), record);
  }
}

void versions_are_new(PluginBench& bench) {
  std::set<std::string> seen;
  int writes = 0;
  // New handles, new processes and a new record must not start from the beginning.
  for (const std::size_t puts : {5U, 5U, 260U}) {
    std::string version;
    for (std::size_t i = 0; i < puts; ++i) {
      // Quick puts of one handle show versions from a clock.
      version = bench.put(i < 8 ? i : 0, fmt::format("write {:03}", ++writes), version);
      demand(seen.insert(version).second,
             fmt::format("the version {} has returned for other data", version));
    }
    bench.remove(0, version);
    for (std::size_t i = 0; i < PluginBench::count; ++i) bench.reopen(i);
  }
}

void conflict_is_certain(PluginBench& bench) {
  for (std::size_t i = 0; i < 110; ++i) {
    const auto data = fmt::format("write {}", i);
    auto written = bench.ask(0, {PluginCall::put, bench.name, bench.get(0).version, data});
    if (written.result == SPILO_STORE_OK) continue;
    demand(written.result == SPILO_STORE_UNKNOWN || bench.get(0).data != data,
           fmt::format("a put was done, but reported: {}. Does the plug-in repeat a put?",
                       failure_of(written)));
    succeeded(std::move(written), "a put at the version that get has shown");
  }
}

void removal_is_conditional(PluginBench& bench) {
  const auto first = bench.put(0, "first", "");
  const auto second = bench.put(0, "second", first);
  const auto rule =
      "a remove at an old version must change nothing, and return SPILO_STORE_CONFLICT";
  demand(bench.ask(1, {PluginCall::remove, bench.name, first}).result == SPILO_STORE_CONFLICT,
         rule);
  bench.demand_all_see("second", second, rule);

  bench.remove(1, second);
  bench.demand_all_see("", "", "get shows a record that was removed");
  demand(bench.ask(1, {PluginCall::remove, bench.name, second}).result != SPILO_STORE_OK,
         "a remove of a missing record must return SPILO_STORE_CONFLICT");
  const auto late = "a put at the version of a removed record must return SPILO_STORE_CONFLICT";
  demand(bench.ask(0, {PluginCall::put, bench.name, second, "late"}).result == SPILO_STORE_CONFLICT,
         late);
  bench.demand_all_see("", "", late);
}

void list_has_prefix(PluginBench& bench) {
  // The user may lack the right to list outside the scratch scopes.
  const auto check = [&](const std::string& prefix, const std::set<std::string>& existing) {
    auto answer = bench.ask(1, {PluginCall::list, prefix});
    const bool is_inside = prefix.starts_with(bench.name);
    if (answer.result == SPILO_STORE_DENIED && !is_inside) return;
    const auto names = succeeded(std::move(answer), fmt::format("list of {:?}", prefix)).names;
    const std::set<std::string> given(names.begin(), names.end());

    for (const auto& name : given)
      demand(name.starts_with(prefix) && (!is_inside || existing.contains(name)),
             fmt::format(
                 "list of {:?} gives {:?}, which is no record with this prefix", prefix, name));
    for (const auto& name : existing)
      demand(!name.starts_with(prefix) || given.contains(name),
             fmt::format("list of {:?} gives {} names, but not {:?}. Does it read all pages?",
                         prefix,
                         given.size(),
                         name));
  };
  std::set<std::string> existing;
  check(bench.name, existing);

  existing = {bench.name, bench.name + "-ab"};
  for (const auto& name : existing) bench.put(0, "listed", "", name);
  // A prefix is no pattern.
  for (const char* ending : {"", "-", "-ab", "-abc", "-A", "_", "%", "*", "?", ".", "[-]", "'"})
    check(bench.name + ending, existing);
  check(bench.name.substr(1), existing);
  check(bench.name.substr(0, bench.name.rfind('/') + 1), existing);
  bench.remove(0, bench.get(0).version);
  existing.erase(bench.name);
  check(bench.name, existing);

  // Common stores send up to 1,000 or 1,024 names in one page.
  constexpr std::size_t many = 1'040;
  const auto numbered = [&](std::size_t k) { return fmt::format("{}-{:04}", bench.name, k); };
  PluginBench::with_each_handle([&](std::size_t i) {
    for (auto k = i; k < many; k += PluginBench::count) bench.put(i, "listed", "", numbered(k));
  });
  for (std::size_t k = 0; k < many; ++k) existing.insert(numbered(k));
  check(bench.name, existing);
  check(bench.name + "-a", existing);
}

struct PluginCheck {
  const char* name;
  const char* claim;
  void (*run)(PluginBench&);
};
constexpr PluginCheck plugin_checks[] = {
    {"record_reads", "guarantee 1: a get shows the last acknowledged put", reads_are_current},
    {"record_writes",
     "guarantee 1: a put is done only at the expected version",
     writes_are_conditional},
    {"record_races",
     "guarantee 1: of concurrent writes at one version, one is done",
     one_writer_wins},
    {"record_history", "guarantee 1: concurrent calls show one history", history_is_linear},
    {"record_size",
     "guarantee 1: any text of up to 256 KiB returns unchanged",
     data_return_unchanged},
    {"record_names", "guarantee 1: each name has its own record", names_are_distinct},
    {"record_handles", "guarantee 2: a record outlives the handles", records_outlive_handles},
    {"record_versions", "guarantee 3: a version never returns", versions_are_new},
    {"record_conflicts",
     "guarantee 4: a put that reports a conflict was not done",
     conflict_is_certain},
    {"record_remove", "a remove is done only at the expected version", removal_is_conditional},
    {"record_list", "list gives the names with a prefix", list_has_prefix},
    {"record_wait", "wait returns after a change, and blocks before it", wait_follows_changes}};

}  // namespace

void check_plugin(const config::StoreOptions& store,
                  const std::string& prefix,
                  const std::string& only,
                  const Report& report) {
  const auto* settings = config::store_of(store);
  if (settings == nullptr || settings->added == nullptr || !settings->added->plugin) return;
  const auto driver = plugin::driver_of(*settings->added, store.own_settings);

  for (const auto& check : plugin_checks) {
    if (!std::string_view(check.name).starts_with(only)) continue;
    PluginBench bench(driver, plugin::record_name(store.name_space, prefix + "-" + check.name));
    Finding finding{Finding::Verdict::passed, check.name, check.claim, {}};
    try {
      check.run(bench);
    } catch (const Broken& broken) {
      finding.verdict = Finding::Verdict::failed;
      finding.detail = broken.text;
    }
    report(finding);

    try {
      bench.clean_up();
    } catch (const Broken& broken) {
      // Each further check would leave records, too.
      return report({Finding::Verdict::failed,
                     "cleanup",
                     "the records " + bench.name + "* are removed",
                     broken.text});
    }
  }
  if (!only.empty()) return;
  report({Finding::Verdict::not_tested,
          "record_durability",
          "guarantee 2: an acknowledged put survives a crash or a failover of the store",
          "needs a fault of the server"});
}

}  // namespace spilo::check
