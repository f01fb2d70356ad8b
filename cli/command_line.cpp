#include "cli/command_line.hpp"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cstdlib>
#include <memory>

#include "cli/verbs.hpp"
#include "control/base/command_record.hpp"
#include "model/spelling.hpp"
#include "spilo/version.hpp"

namespace spilo::cli {
namespace {

constexpr const char* exit_codes = R"(Exit codes:
  0  done, or nothing was to be done
  1  an error, or a precondition does not hold: nothing was done; of query: the statement failed
  2  wrong arguments
  3  the cluster refused: nothing was done
  4  the operation began and failed
  5  the outcome is unknown or not reached in time: look at `list` and `why` before trying again
With --compat, or called as patronictl: 0 also when the cluster refused, as Patroni's tool does.)";

constexpr const char* about =
    R"(spiloctl shows and operates PostgreSQL clusters of libspilo and Patroni.

It reads the same YAML file as a node does (only the store, `scope`, `namespace`, `ctl` and the
credentials of `restapi` apply), from -c, $SPILOCTL_CONFIG_FILE, $PATRONICTL_CONFIG_FILE,
~/.config/spilo/spiloctl.yaml or ~/.config/patroni/patronictl.yaml. CLUSTER may be left out when the
file has a `scope`.)";

constexpr const char* first_steps = R"~(Examples:
  spiloctl -c node1.yml list                      the cluster of that node
  spiloctl -d etcd3://10.0.0.1:2379 list demo     without a file
  spiloctl --node http://10.0.0.5:8008 list       through one node's REST interface
  spiloctl switchover --candidate node2 --force   planned, without data loss
  spiloctl failover --candidate node2             when there is no leader to hand over
  spiloctl why --since 10min                      what the nodes decided, and why
  eval "$(spiloctl completion bash)"              completion in this shell
`spiloctl COMMAND --help` explains a command. The options above also work after the command.

)~";

// The help shows positional arguments by their shape, such as "[CLUSTER]".
class HelpText : public CLI::Formatter {
 public:
  std::string make_option_usage(const CLI::Option* option) const override {
    return option->get_option_text();
  }
  std::string make_option_name(const CLI::Option* option, bool positional) const override {
    return positional ? option->get_option_text() : Formatter::make_option_name(option, positional);
  }
  std::string make_option_opts(const CLI::Option* option) const override {
    return option->get_positional() ? std::string() : Formatter::make_option_opts(option);
  }
};

void add_global(CLI::App& root, GlobalOptions& global) {
  root.add_option("-c,--config-file", global.config_file, "the configuration")->type_name("FILE");
  root.add_option("-d,--dcs-url,--dcs",
                  global.dcs_url,
                  "the store (DCS) instead of the file's: etcd3://host:port,host:port/namespace, "
                  "kubernetes://namespace or sqlite:///path/to/file")
      ->type_name("URL");
  root.add_option("--node", global.node_url, "read through this node's REST interface")
      ->type_name("URL");
  root.add_flag("-k,--insecure", global.insecure, "don't verify the certificates of the nodes");
  root.add_flag(
      "--compat", global.compat, "exit codes and texts of patronictl; also by SPILOCTL_COMPAT=1");
}

std::unique_ptr<CLI::App> make_parser(Line& line) {
  auto root = std::make_unique<CLI::App>(about, line.global.program);
  root->formatter(std::make_shared<HelpText>());
  root->require_subcommand(1);
  root->footer(std::string(first_steps) + exit_codes);
  root->set_version_flag("--version", line.global.program + " version " + SPILO_VERSION);
  add_global(*root, line.global);
  add_verbs(*root, line);
  return root;
}

std::vector<std::string> option_names(const CLI::App& app) {
  std::vector<std::string> out;
  for (const auto* option : app.get_options()) {
    for (const auto& name : option->get_snames()) out.push_back("-" + name);
    for (const auto& name : option->get_lnames()) out.push_back("--" + name);
  }
  return out;
}

// The index of the command. Without a command, it lies beyond the arguments.
std::size_t verb_position(const std::vector<std::string>& arguments) {
  constexpr std::array<std::string_view, 6> with_value = {
      "-c", "--config-file", "-d", "--dcs-url", "--dcs", "--node"};
  std::size_t at = 1;
  while (at < arguments.size() && arguments[at].starts_with('-'))
    at += std::ranges::contains(with_value, arguments[at]) ? 2 : 1;
  return at;
}

// Removes the command that `lock` runs from the arguments. The parser would split a word like [a,b].
std::vector<std::string> take_locked_command(std::vector<std::string>& arguments) {
  const auto at = verb_position(arguments);
  const auto mark = std::ranges::find(arguments, "--");
  if (at >= arguments.size() || arguments[at] != "lock" || mark == arguments.end()) return {};

  std::vector<std::string> command(mark + 1, arguments.end());
  arguments.erase(mark, arguments.end());
  return command;
}

// Returns the message for an unknown command, because the parser only reports that a subcommand is
// missing. Returns an empty text if the command is not the problem.
std::string wrong_verb(const std::vector<std::string>& arguments) {
  const auto at = verb_position(arguments);
  const auto known = verbs_and_options();
  if (at >= arguments.size() || known.contains(arguments[at])) return {};
  const auto& verb = arguments[at];
  std::vector<std::string_view> verbs;
  for (const auto& [name, options] : known) verbs.push_back(name);
  const auto meant = closest_name(verb, verbs);
  return fmt::format("There is no command {}{}",
                     verb,
                     meant.empty() ? "." : fmt::format("; did you mean {}?", meant));
}

bool is_set(const char* variable) {
  const char* value = std::getenv(variable);
  return value && *value && std::string_view(value) != "0";
}

// Also works for arguments that the parser refuses.
bool asks_for_json(const std::vector<std::string>& arguments) {
  constexpr std::array<std::string_view, 4> names = {"-f", "--format", "-o", "--output"};
  for (std::size_t at = 1; at < arguments.size(); ++at)
    if (arguments[at] == "--format=json" ||
        (arguments[at] == "json" && std::ranges::contains(names, arguments[at - 1])))
      return true;
  return false;
}

void read_format(Line& line) {
  if (line.format.empty() || line.format == "text") return;
  if (line.has_result && line.format != "json")
    throw WrongArguments(
        fmt::format("This command has the formats text and json, but not '{}'.", line.format));
  // With --compat a refused command counts as done.
  if (line.has_result && line.global.compat)
    throw WrongArguments("patronictl has no JSON for this command. Use spiloctl without --compat.");
  const auto format = parse_format(line.format);
  if (!format)
    throw WrongArguments(fmt::format(
        "There is no format '{}'. Formats are pretty, topology, tsv, json and yaml.", line.format));
  line.verb.format = *format;
  line.verb.format_given = true;
}

Exit run_verb(Line& line, App& app) {
  read_format(line);
  require_role(line.verb.role);
  if (line.verb.dry_run) line.verb.force = true;  // it asks no question
  if (line.text.empty()) return line.chosen(app);

  const char* reason = std::getenv("SPILOCTL_REASON");
  if (line.verb.reason.empty() && reason != nullptr) line.verb.reason = reason;
  CommandRecord record(app, line.text, line.verb.reason);
  try {
    const auto code = line.chosen(app);
    record.finish(code);
    return code;
  } catch (const Stop& stop) {
    record.finish(stop.code());
    throw;
  }
}

std::string json_line(const json::Value& document) {
  return json::dump(document, json::Style::spaced) + "\n";
}

Exit run_line(Line& line, Terminal& terminal) {
  const bool for_program = line.format == "json" && !line.global.compat;
  line.global.prints_result = for_program && line.has_result;
  if (line.global.prints_result && !line.shares_output) print_last_result();
  App app(line.global, terminal);

  auto code = Exit::done;
  bool stopped = false;
  bool parser_refuses = false;
  try {
    code = run_verb(line, app);
  } catch (const Stop& stop) {
    const bool aborted = dynamic_cast<const Aborted*>(&stop) != nullptr;
    const auto text = stop.message() + (line.global.compat ? std::string() : stop.advice());
    terminal.err((aborted ? "" : "Error: ") + text + "\n");
    code = stop.code();
    app.result().add({code, text, {}, stop.reason()});
    stopped = true;
    parser_refuses = dynamic_cast<const WrongArguments*>(&stop) != nullptr;
  }

  // A command with a JSON format of its own prints the result only instead of that output.
  if (line.global.prints_result || (for_program && stopped)) {
    const auto text = json_line(app.result().document(code, app.may_have_changed()));
    if (line.shares_output)
      terminal.err(text);
    else
      terminal.out(text);
  }
  // patronictl exits with 1 after every error except those of its parser. With --compat do the
  // same.
  return line.global.compat && code != Exit::done && !parser_refuses ? Exit::error : code;
}

}  // namespace

int run(const std::vector<std::string>& arguments, Terminal& terminal) {
  Line line;
  if (!arguments.empty()) {
    const auto slash = arguments[0].rfind('/');
    const auto name = arguments[0].substr(slash == std::string::npos ? 0 : slash + 1);
    if (name == "patronictl") line.global.program = name;
    line.global.compat = name == "patronictl" || is_set("SPILOCTL_COMPAT");
  }
  const auto parser = make_parser(line);
  auto own = arguments;
  line.verb.command = take_locked_command(own);
  std::vector<std::string> reversed;
  for (std::size_t i = own.size(); i > 1; --i) reversed.push_back(own[i - 1]);
  try {
    parser->parse(reversed);
  } catch (const CLI::Success& wanted) {  // --help and --version
    const bool version = dynamic_cast<const CLI::CallForVersion*>(&wanted) != nullptr;
    terminal.out(version ? std::string(wanted.what()) + "\n" : parser->help());
    return static_cast<int>(Exit::done);
  } catch (const CLI::ParseError& wrong) {
    auto verb = wrong_verb(arguments);
    if (std::string_view(wrong.what()).starts_with("words: "))
      verb =
          "The only plain argument is the cluster. Name a member with an option, such as "
          "--candidate.";
    if (verb.empty()) verb = wrong.what();
    terminal.err(fmt::format("Error: {}\n`{} --help` shows commands, options and examples.\n",
                             verb,
                             line.global.program));
    if (asks_for_json(own) && !line.global.compat) {
      CommandResult result;
      result.add({Exit::usage, verb});
      terminal.out(json_line(result.document(Exit::usage, false)));
    }
    return static_cast<int>(Exit::usage);
  }
  return static_cast<int>(run_line(line, terminal));
}

std::map<std::string, std::vector<std::string>> verbs_and_options() {
  Line line;
  const auto parser = make_parser(line);
  std::map<std::string, std::vector<std::string>> out;
  for (const auto* sub : parser->get_subcommands([](const CLI::App*) { return true; }))
    out[sub->get_name()] = option_names(*sub);
  return out;
}

std::vector<std::string> global_option_names() {
  Line line;
  return option_names(*make_parser(line));
}

}  // namespace spilo::cli
