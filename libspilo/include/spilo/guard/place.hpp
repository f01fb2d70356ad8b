// Tells a statically linked program where the library is installed, so that it finds spilo-guard and
// the store plug-ins there. The compiler of the user's program knows the path of this header.
#pragma once

#ifndef SPILO_BUILDS_LIBRARY
// NOLINTNEXTLINE(misc-definitions-in-headers): the linker keeps one of the weak definitions
extern "C" [[gnu::weak]] const char spilo_installed_header[] = __FILE__;
#endif
