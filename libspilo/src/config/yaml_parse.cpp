#include <fmt/format.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <boost/locale/encoding_utf.hpp>
#include <sstream>

#include "config/yaml.hpp"
#include "yaml_mistake.hpp"
#include "yaml_scalar.hpp"
#include "yaml_text.hpp"

namespace spilo::config {
namespace {

constexpr int depth_max = 64;
constexpr int values_max = 100'000;
constexpr std::string_view standard_tag = "tag:yaml.org,2002:";

Error at(int line, int column, std::string_view what) {
  return Error(errc::invalid_argument,
               fmt::format("line {}, column {}: {}", line + 1, column + 1, what));
}

Error at(const YAML::Mark& mark, std::string_view what) {
  return at(mark.line, mark.column, what);
}

Error too_deep(const YAML::Mark& mark) {
  return at(mark,
            fmt::format("nested deeper than {} levels: check the brackets and the indentation",
                        depth_max));
}

// yaml-cpp 0.7 turns the escapes \N and \_ (U+0085 and U+00A0) into only the second byte of their
// UTF-8 form. So add the missing first byte to each second byte that stands alone. The file is
// valid UTF-8, so such a byte has no other cause.
std::string text_of(const YAML::Node& node) {
  std::string out;
  std::string_view rest = node.Scalar();
  for (auto bad = json::first_bad_utf8(rest); bad != rest.npos; bad = json::first_bad_utf8(rest)) {
    out.append(rest.substr(0, bad)).append("\xC2").append(rest.substr(bad, 1));
    rest.remove_prefix(bad + 1);
  }
  return out.append(rest);
}

class Converter {
 public:
  explicit Converter(YamlDocument& out) : out_(out) {}

  Result<json::Value> value(const YAML::Node& node, const std::string& path, int depth) {
    if (depth > depth_max) return too_deep(node.Mark());
    if (++values_ > values_max)
      return at(node.Mark(),
                fmt::format("more than {} values; aliases repeat too much", values_max));
    switch (node.Type()) {
      case YAML::NodeType::Scalar:
        return scalar(node);
      case YAML::NodeType::Sequence:
        return sequence(node, path, depth);
      case YAML::NodeType::Map:
        return mapping(node, path, depth);
      case YAML::NodeType::Null:
      case YAML::NodeType::Undefined:
        break;
    }
    return json::Value();
  }

 private:
  static Result<json::Value> scalar(const YAML::Node& node) {
    const std::string text = text_of(node);
    const std::string& tag = node.Tag();
    if (tag == "?" || tag.empty()) return resolve_plain(text);
    if (tag == "!") return json::Value(text);  // quoted, or a block
    if (tag.starts_with(standard_tag)) {
      const auto type = std::string_view(tag).substr(standard_tag.size());
      if (type == "str") return json::Value(text);
      for (const char* known : {"int", "float", "bool", "null"})
        if (type == known) return resolve_plain(text);
    }
    // The text might be a password, so the message does not contain it.
    return at(node.Mark(), "a value that begins with ! is read as a tag: put it in quotes");
  }

  Result<json::Value> sequence(const YAML::Node& node, const std::string& path, int depth) {
    json::Array items;
    for (const auto& item : node) {
      auto converted = value(item, fmt::format("{}[{}]", path, items.size()), depth + 1);
      if (!converted) return converted;
      items.push_back(std::move(*converted));
    }
    return json::Value(std::move(items));
  }

  Result<json::Value> mapping(const YAML::Node& node, const std::string& path, int depth) {
    json::Value merged = json::Value::object();
    std::map<std::string, int> own;  // key -> line, for duplicates
    for (const auto& entry : node) {
      if (!entry.first.IsScalar() && !entry.first.IsNull())
        return at(entry.first.Mark(),
                  "a key must be a text, not a list or a mapping; replace placeholders such as "
                  "{{ name }} by their values");
      const auto key = entry.first.IsNull() ? std::string("null") : text_of(entry.first);
      if (key == "<<" && entry.first.Tag() == "?") {
        if (auto failure = merge(entry.second, path, depth, own, merged)) return *failure;
        continue;
      }
      const auto full = path.empty() ? key : path + "." + key;
      const int line = entry.first.Mark().line + 1;
      const bool only_own = merged.as_object()->size() == own.size();
      const auto [before, added] = own.emplace(key, line);
      if (!added) out_.duplicates.push_back({full, line, before->second});
      out_.lines[full] = line;
      auto converted = value(entry.second, full, depth + 1);
      if (!converted) return converted;
      // set() searches all keys, which takes seconds in a huge mapping.
      if (added && only_own)
        merged.as_object()->emplace_back(key, std::move(*converted));
      else
        merged.set(key, std::move(*converted));
    }
    return merged;
  }

  // Merges the mappings of "<<: *base" or "<<: [*a, *b]" into `into`. The mapping's own keys
  // (`own`) take precedence. If several sources have the same key, the first source counts.
  std::optional<Error> merge(const YAML::Node& source,
                             const std::string& path,
                             int depth,
                             const std::map<std::string, int>& own,
                             json::Value& into) {
    auto converted = value(source, path, depth + 1);
    if (!converted) return converted.error();
    const json::Array one = {*converted};
    const auto* sources = converted->as_array() != nullptr ? converted->as_array() : &one;
    for (const auto& each : *sources) {
      const auto* members = each.as_object();
      if (members == nullptr) return at(source.Mark(), "<< must be followed by a mapping");
      for (const auto& [key, item] : *members)
        if (!own.contains(key) && into.find(key) == nullptr) into.set(key, item);
    }
    return {};
  }

  YamlDocument& out_;
  int values_ = 0;
};

// Remembers where the latest document begins, and ignores the content of the documents.
class DocumentStarts final : public YAML::EventHandler {
 public:
  YAML::Mark last;
  void OnDocumentStart(const YAML::Mark& mark) override { last = mark; }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAlias(const YAML::Mark&, YAML::anchor_t) override {}
  void OnScalar(const YAML::Mark&,
                const std::string&,
                YAML::anchor_t,
                const std::string&) override {}
  void OnSequenceStart(const YAML::Mark&,
                       const std::string&,
                       YAML::anchor_t,
                       YAML::EmitterStyle::value) override {}
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark&,
                  const std::string&,
                  YAML::anchor_t,
                  YAML::EmitterStyle::value) override {}
  void OnMapEnd() override {}
};

// yaml-cpp 0.7 never gets past a document that begins with a comma, and YAML::LoadAll() would then
// create documents until the memory is full. So this counts the documents first, and stops if the
// parser does not move on.
int count_documents(std::string_view text) {
  std::istringstream in{std::string(text)};
  YAML::Parser parser(in);
  DocumentStarts starts;
  int count = 0;
  for (int before = -1; parser.HandleNextDocument(starts); before = starts.last.pos) {
    if (++count > 1 && starts.last.pos == before)
      throw YAML::ParserException(starts.last, "nothing can begin with what stands here");
  }
  return count;
}

// At the end of the text, yaml-cpp accepts two mistakes. If the closing quote of a value is missing,
// it takes the rest of the text for that value. If the last line has no colon, it takes this line for
// a key without a value. Both are errors if a comment and the marker of a document's end follow.
void refuse_unfinished_end(const std::string& text) {
  std::istringstream in(text + "\n#\n...\n");
  DocumentStarts ignored;
  YAML::Parser(in).HandleNextDocument(ignored);
}

}  // namespace

std::string as_utf8(std::string_view text) {
  namespace conv = boost::locale::conv;
  std::string out(text);
  const bool little = text.starts_with("\xFF\xFE");
  if ((little || text.starts_with("\xFE\xFF")) && text.size() % 2 == 0) {
    const auto byte = [&](std::size_t at) { return static_cast<unsigned char>(text[at]); };
    std::u16string units;
    for (std::size_t at = 2; at < text.size(); at += 2)
      units += static_cast<char16_t>(byte(at + little) << 8 | byte(at + !little));
    try {
      out = conv::utf_to_utf<char>(units, conv::stop);
    } catch (const conv::conversion_error&) {
      return out;
    }
  }
  if (!out.contains('\n')) std::ranges::replace(out, '\r', '\n');
  return out;
}

Result<YamlDocument> parse_yaml(std::string_view given) {
  const auto text = as_utf8(given);
  // Refuse any text that is not UTF-8. yaml-cpp accepts other encodings, too, but silently changes
  // invalid bytes.
  const auto bad = std::min(json::first_bad_utf8(text), text.find('\0'));
  if (bad != text.npos)
    return Error(errc::invalid_argument,
                 fmt::format("line {} is not UTF-8 text: save the file as UTF-8",
                             1 + std::ranges::count(std::string_view(text).substr(0, bad), '\n')));
  try {
    const auto documents = count_documents(text);
    YamlDocument out;
    if (documents == 0) return out;
    const auto odd = text.find("\xC2\xA0");
    if (documents > 1 && odd != text.npos && !text.contains("\n---"))
      return Error(
          errc::invalid_argument,
          fmt::format(
              "line {}: a non-breaking space (U+00A0): replace it by a blank",
              1 + std::count(text.begin(), text.begin() + static_cast<std::ptrdiff_t>(odd), '\n')));
    if (documents > 1)
      return Error(
          errc::invalid_argument,
          fmt::format("holds {} YAML documents (separated by ---), must be one", documents));
    refuse_unfinished_end(text);
    auto value = Converter(out).value(YAML::Load(text), "", 0);
    if (!value) return value.error();
    out.value = std::move(*value);
    return out;
  } catch (const YAML::Exception& failure) {
    // yaml-cpp has its own, higher limit of depth, and reports it with this unrelated text.
    if (failure.msg == YAML::ErrorMsg::BAD_FILE) return too_deep(failure.mark);
    const auto mistake = explained(text, {failure.mark.line, failure.mark.column, failure.msg});
    return at(mistake.line, mistake.column, mistake.what);
  }
}

Result<json::Value> parse_yaml_value(std::string_view text) {
  // At the beginning of a document, % begins a directive, and the value would be empty.
  if (const auto first = text.find_first_not_of(" \t"); first != text.npos && text[first] == '%')
    return at(0,
              static_cast<int>(first),
              "a value that begins with % needs quotes of its own: -p \"log_line_prefix='%m'\"");
  auto document = parse_yaml(text);
  if (!document) return document.error();
  return std::move(document->value);
}

}  // namespace spilo::config
