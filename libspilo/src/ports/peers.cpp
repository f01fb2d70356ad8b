#include "ports/peers.hpp"

namespace spilo {

Async<bool> Peers::handshake(std::string, std::uint16_t, TimePoint) {
  co_return Error(errc::unsupported, "this program can't probe a machine");
}

}  // namespace spilo
