// The version of libspilo. The build, the programs and the packages take it from the three numbers below.
#pragma once

#define SPILO_VERSION_MAJOR 0
#define SPILO_VERSION_MINOR 6
#define SPILO_VERSION_PATCH 0

// For `#if`: version 1.2.3 is 10203.
#define SPILO_VERSION_NUMBER \
  (SPILO_VERSION_MAJOR * 10000 + SPILO_VERSION_MINOR * 100 + SPILO_VERSION_PATCH)

// A string literal such as "1.2.3".
#define SPILO_VERSION \
  SPILO_DETAIL_VERSION(SPILO_VERSION_MAJOR, SPILO_VERSION_MINOR, SPILO_VERSION_PATCH)

// The operator # does not expand its argument, so this takes two steps.
#define SPILO_DETAIL_VERSION(x, y, z) SPILO_DETAIL_DOTTED(x, y, z)
#define SPILO_DETAIL_DOTTED(x, y, z) #x "." #y "." #z
