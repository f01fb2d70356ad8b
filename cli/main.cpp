// spiloctl: a thin command line over libspilo.
#include <exception>
#include <string>
#include <vector>

#include "backends/check/store_check.hpp"
#include "cli/command_line.hpp"
#include "cli/interrupt.hpp"

int main(int argc, char** argv) {
  if (argc == 2 && argv[1] == spilo::check::peer_argument) spilo::check::run_as_peer();
  spilo::cli::install_interrupt_handler();
  try {
    const auto terminal = spilo::cli::system_terminal();
    return spilo::cli::run(std::vector<std::string>(argv, argv + argc), *terminal);
  } catch (const std::exception& broken) {
    spilo::cli::end_after_bug(broken.what());
  }
}
