#include "pooler/console.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <csignal>
#include <filesystem>

#include "watchdog.hpp"

namespace router {
namespace {

constexpr int console_patience = 10;  // seconds

std::vector<std::string> parse_columns(proxy::Reader fields) {
  std::vector<std::string> names(fields.int16());
  for (auto& name : names) {
    name = fields.text();
    fields.bytes(18);  // the column's origin and type
  }
  return names;
}

Values parse_row(proxy::Reader fields, const std::vector<std::string>& columns) {
  Values row;
  fields.int16();
  for (const auto& column : columns) row[column] = fields.value().value_or("");
  return row;
}

}  // namespace

long number_in(const Values& row, const std::string& column) {
  return row.contains(column) ? std::atol(row.at(column).c_str()) : 0;
}

std::unique_ptr<Console> Console::find(const std::string& directory) {
  for (const auto& file : std::filesystem::directory_iterator(directory)) {
    sockaddr_un address{.sun_family = AF_UNIX};
    file.path().string().copy(address.sun_path, sizeof address.sun_path - 1);
    FileDescriptor socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (::connect(socket.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0)
      return std::make_unique<Console>(std::move(socket));
  }
  return nullptr;
}

Console::Console(FileDescriptor socket) : socket_(std::move(socket)) {
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(socket_.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0 || peer.pid <= 0)
    fail("a PgBouncer of another container uses run_dir; give each router its own");
  process_ = peer.pid;
}

void Console::log_in() {
  using namespace std::string_literals;
  // On its Unix socket, PgBouncer admits its own system user under this name without a password.
  send(proxy::packet("\0\3\0\0user\0pgbouncer\0database\0pgbouncer\0\0"s));
  // The previous router may have left PgBouncer suspended. It then accepts no connection.
  if (!readable(std::chrono::seconds(2))) ::kill(process_, SIGUSR2);
  read_until([](const proxy::Piece& piece) { return piece.type == 'Z'; });
  run({});
}

Rows Console::run(const Commands& commands) {
  std::string queries;
  for (const auto& command : commands) queries += proxy::message('Q', proxy::zero_ended(command));
  // The answers can't be counted, so the row of this last command marks their end.
  send(queries + proxy::message('Q', proxy::zero_ended("SHOW VERSION")));

  Rows rows;
  std::vector<std::string> columns;
  read_until([&](const proxy::Piece& piece) {
    if (piece.type == 'T') columns = parse_columns(proxy::Reader(piece.body));
    if (piece.type == 'D') rows.push_back(parse_row(proxy::Reader(piece.body), columns));
    if (piece.type == 'E')
      log_line("WARNING",
               fmt::format("PgBouncer (process {}) has refused a command: {}",
                           process_,
                           proxy::ServerError(piece.body).text));
    return !rows.empty() && rows.back().contains("version");
  });

  version_ = parse_version(rows.back()["version"]);
  rows.pop_back();
  return rows;
}

std::string Console::setting(const std::string& name) {
  for (auto& row : run({"SHOW CONFIG"}))
    if (row["key"] == name) return row["value"];
  return {};
}

void Console::kill_process() {
  // While the connection is open, the process id can't belong to another process.
  pollfd closed{.fd = socket_.get(), .events = POLLRDHUP};
  if (::poll(&closed, 1, 0) != 0) return;
  ::kill(process_, SIGKILL);
  ::poll(&closed, 1, 1000);
}

bool Console::readable(Duration limit) const {
  show_progress();
  pollfd wanted{.fd = socket_.get(), .events = POLLIN};
  return TEMP_FAILURE_RETRY(::poll(&wanted, 1, static_cast<int>(limit.count()))) > 0;
}

void Console::send(std::string_view bytes) {
  if (::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL) != std::ssize(bytes))
    throw Broken("has exited");
}

void Console::receive() {
  // Counts waits instead of reading the clock: the whole machine may have been frozen.
  for (int waits = 1; !readable(std::chrono::seconds(1)); ++waits)
    if (waits == console_patience) throw Broken("does not answer");

  char buffer[4096];
  const auto size = ::recv(socket_.get(), buffer, sizeof buffer, 0);
  if (size <= 0) throw Broken("has exited");
  input_.append(buffer, static_cast<std::size_t>(size));
}

void Console::read_until(const std::function<bool(const proxy::Piece&)>& is_last) try {
  proxy::Framer framer;
  for (bool done = false;; receive()) {
    proxy::consume(framer, input_, proxy::longest_message, [&](const proxy::Piece& piece) {
      if (done) return false;
      done = is_last(piece);
      return true;
    });
    if (done) return;
  }
} catch (const proxy::Refusal& refusal) {
  throw Broken(fmt::format("has broken the protocol: {}", refusal.what()));
}

}  // namespace router
