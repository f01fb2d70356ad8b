// The last bytes of a connection.
#pragma once

#include "proxy/conversation.hpp"
#include "proxy/hub.hpp"

namespace router::proxy {

// Sends the rest of the stream's output, and closes it.
void say_farewell(Hub& hub, std::unique_ptr<Stream> stream);

// Ends a session with open requests. Each gets an ERROR, and only the next request gets FATAL:
// lib/pq takes FATAL to mean that a request has not run, and repeats the request without a word.
void fail_and_say_farewell(Hub& hub,
                           std::unique_ptr<Stream> client,
                           Framer framer,
                           const Conversation& conversation,
                           std::string_view code,
                           std::string_view text);

}  // namespace router::proxy
