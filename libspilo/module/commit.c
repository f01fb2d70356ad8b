#include "module.h"

void commit_init(void) {}
