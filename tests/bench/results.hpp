// The results of the benchmark. Each row is one measured operation, with its target. Some rows have
// a "floor": the row with the time that PostgreSQL alone needs for the same operation.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "spilo/core/json.hpp"

namespace bench {

// The highest value that a result may have. For a row without a floor, this is `plus`. For a row
// with a floor, it is `times_floor` * floor + `plus`.
struct Target {
  double times_floor = 0;
  double plus = 0;
};

struct Row {
  std::string id;
  std::string title;
  std::string unit;
  std::string floor;  // the id of the row to compare with; empty: none
  std::optional<Target> target;
  bool judged_by_maximum = false;  // else by the median
  std::vector<double> samples;
  std::vector<double> loads;  // the machine's load average at each sample

  double median() const;
  double minimum() const;
  double maximum() const;
};

class Results {
 public:
  Row& add(Row row);
  Row& at(const std::string& id);
  const Row* find(const std::string& id) const;
  const std::vector<Row>& rows() const noexcept { return rows_; }

  // Returns a text table with one line for each row. Rows without samples are left out.
  std::string table() const;
  spilo::json::Value as_json() const;
  // True if an old primary has accepted rows while a new one did, too, or if rows are lost
  // that the mode protects. This must never happen.
  bool unsafe() const;

 private:
  // The highest allowed value. Returns nullopt if the row has no target, or if the target depends
  // on the time of PostgreSQL alone and this time was not measured.
  std::optional<double> limit(const Row& row) const;
  std::string verdict(const Row& row) const;

  std::vector<Row> rows_;
};

// Returns the results of several stores as one table in Markdown. Each store has a column. One more
// column has the times of PostgreSQL without an agent, combined from the runs with all stores. Rows
// without measurements are left out.
std::string side_by_side(const std::vector<std::pair<std::string, Results>>& stores);

// The load average of the last minute, from /proc/loadavg.
double load_average();

}  // namespace bench
