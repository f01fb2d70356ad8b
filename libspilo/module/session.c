#include "module.h"

void session_init(void) {}
void session_before_message(char type, const char* body, size_t length) {}
