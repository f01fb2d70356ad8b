// spiloctl: a thin command line over libspilo.
#include <exception>
#include <string>
#include <vector>

#include "cli/command_line.hpp"
#include "cli/interrupt.hpp"

int main(int argc, char** argv) {
  spilo::cli::install_interrupt_handler();
  try {
    const auto terminal = spilo::cli::system_terminal();
    return spilo::cli::run(std::vector<std::string>(argv, argv + argc), *terminal);
  } catch (const std::exception& broken) {
    spilo::cli::end_after_bug(broken.what());
  }
}
