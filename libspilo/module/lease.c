#include "module.h"

void lease_init(void) {}
bool lease_admits(char type, const char* body, size_t length) { return true; }
