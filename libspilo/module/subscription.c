#include "module.h"

void subscription_init(void) {}
