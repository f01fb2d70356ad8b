#include "pg/datadir/control_file.hpp"

#include <cstring>
#include <string>

#include "fuzz/targets.hpp"

namespace spilo::fuzz {

void control_file(std::string_view bytes) {
  static_cast<void>(pg::parse_control_file(bytes));
  // Hardly any random input has a valid version and checksum. So set them here, to test the code
  // that runs after these checks.
  constexpr std::size_t crc_offset = 288;
  if (bytes.size() < crc_offset + 4) return;
  std::string sealed(bytes);
  const std::uint32_t version = 1300;
  std::memcpy(sealed.data() + 8, &version, sizeof version);
  const auto crc = pg::crc32c(std::string_view(sealed).substr(0, crc_offset));
  std::memcpy(sealed.data() + crc_offset, &crc, sizeof crc);

  // With pages of one byte, each byte of the record can get a long page header.
  constexpr std::uint64_t longest_end = 128 * 41;
  if (const auto data = pg::parse_control_file(sealed); data.has_value())
    must(pg::checkpoint_record_end(*data) >= data->checkpoint ||
             pg::checkpoint_record_end(*data) < Lsn{longest_end},
         "a record ends behind its beginning, unless its numbers wrap around");
}

}  // namespace spilo::fuzz
