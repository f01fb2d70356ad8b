// The last bytes of a connection.
#pragma once

#include "proxy/conversation.hpp"
#include "proxy/hub.hpp"

namespace router::proxy {

// Sends the rest of the stream's output, and closes it.
void say_farewell(Hub& hub, std::unique_ptr<Stream> stream);

// Ends a session whose open requests have got an ERROR. Only the next request gets `fatal`: lib/pq
// takes FATAL to mean that a request has not run, and repeats the request without a word.
void say_farewell_later(Hub& hub,
                        std::unique_ptr<Stream> client,
                        Framer framer,
                        Remainder remainder,
                        std::string fatal);

}  // namespace router::proxy
