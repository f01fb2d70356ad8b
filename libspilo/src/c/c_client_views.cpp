// The C functions of a client that return a list. Each result has the memory that it points to.
#include "client_handle.hpp"

namespace spilo::c {
namespace {

class OwnedNames : public spilo_names {
 public:
  explicit OwnedNames(std::vector<std::string> texts) : spilo_names{}, texts_(std::move(texts)) {
    for (const auto& text : texts_) list_.push_back(text.c_str());
    names = list_.data();
    count = list_.size();
  }

 private:
  std::vector<std::string> texts_;
  std::vector<const char*> list_;
};

class OwnedHistory : public spilo_history {
 public:
  explicit OwnedHistory(std::vector<Client::TimelineSwitch> all)
      : spilo_history{}, all_(std::move(all)) {
    for (const auto& one : all_)
      rows_.add({one.timeline,
                 one.lsn,
                 one.reason.c_str(),
                 date_in_ms(one.time),
                 one.new_leader.c_str()});
    switches = rows_.data();
    count = rows_.size();
  }

 private:
  std::vector<Client::TimelineSwitch> all_;
  Rows<spilo_timeline_switch> rows_;
};

class OwnedExplanation : public spilo_explanation {
 public:
  explicit OwnedExplanation(Client::Explanation all)
      : spilo_explanation{}, all_(std::move(all)), notes_(as_lines(all_.notes)) {
    for (const auto& one : all_.decisions) decisions_.add(row_of(one));
    for (const auto& one : all_.current) current_.add(row_of(one));
    decisions = decisions_.data();
    decision_count = decisions_.size();
    current = current_.data();
    current_count = current_.size();
    notes = notes_.c_str();
  }

 private:
  static spilo_decision row_of(const Client::Decision& one) {
    return {date_in_ms(one.time),
            one.member.c_str(),
            one.rule.c_str(),
            one.sentence.c_str(),
            one.event.c_str(),
            one.inputs.c_str()};
  }

  Client::Explanation all_;
  std::string notes_;
  Rows<spilo_decision> decisions_;
  Rows<spilo_decision> current_;
};

class OwnedVersions : public spilo_versions {
 public:
  explicit OwnedVersions(std::vector<Client::MemberVersion> all)
      : spilo_versions{}, all_(std::move(all)) {
    for (const auto& one : all_)
      rows_.add({one.member.c_str(),
                 one.libspilo.c_str(),
                 one.patroni.c_str(),
                 one.postgres,
                 one.problem.c_str()});
    members = rows_.data();
    count = rows_.size();
  }

 private:
  std::vector<Client::MemberVersion> all_;
  Rows<spilo_member_version> rows_;
};

}  // namespace

extern "C" {

int spilo_client_clusters(spilo_client* client,
                          int64_t limit_ms,
                          spilo_names** names,
                          char** error) {
  const auto make = [&] {
    auto& out = *given(names, "names");
    out = new OwnedNames(value_of(given(client, "client")->clusters(TimeLimit(limit_ms))));
  };
  return guarded(error, make, names);
}

void spilo_names_free(spilo_names* names) {
  delete static_cast<OwnedNames*>(names);
}

int spilo_client_history(spilo_client* client,
                         int64_t limit_ms,
                         spilo_history** history,
                         char** error) {
  const auto make = [&] {
    auto& out = *given(history, "history");
    out = new OwnedHistory(value_of(given(client, "client")->history(TimeLimit(limit_ms))));
  };
  return guarded(error, make, history);
}

void spilo_history_free(spilo_history* history) {
  delete static_cast<OwnedHistory*>(history);
}

int spilo_client_why(spilo_client* client,
                     int64_t limit_ms,
                     spilo_explanation** explanation,
                     char** error) {
  const auto make = [&] {
    auto& out = *given(explanation, "explanation");
    out = new OwnedExplanation(value_of(given(client, "client")->why(TimeLimit(limit_ms))));
  };
  return guarded(error, make, explanation);
}

void spilo_explanation_free(spilo_explanation* explanation) {
  delete static_cast<OwnedExplanation*>(explanation);
}

int spilo_client_versions(spilo_client* client,
                          int64_t limit_ms,
                          spilo_versions** versions,
                          char** error) {
  const auto make = [&] {
    auto& out = *given(versions, "versions");
    out = new OwnedVersions(value_of(given(client, "client")->versions(TimeLimit(limit_ms))));
  };
  return guarded(error, make, versions);
}

void spilo_versions_free(spilo_versions* versions) {
  delete static_cast<OwnedVersions*>(versions);
}

}  // extern "C"
}  // namespace spilo::c
