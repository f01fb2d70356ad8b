// Base64 with padding (RFC 4648). The JSON interfaces of etcd and Consul encode keys and values in
// this way.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace spilo {

std::string base64(std::string_view bytes);
std::optional<std::string> from_base64(std::string_view text);

}  // namespace spilo
