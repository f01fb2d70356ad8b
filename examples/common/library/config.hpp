// The private headers that products may use for the node's configuration.
#pragma once

#include "config/archiving.hpp"
#include "config/client_certificate.hpp"
#include "config/sources.hpp"
#include "config/store_settings.hpp"
