// Tells the router that a session ends because its whole server does. A session that crashes says
// nothing, so the router does not repeat its request.
#include "module.h"

#include "access/xact.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "session.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"

#define LAST_WORD_MESSAGE '!'
// The router of 0.5.0 reads only the first letter.
#define CRASH_OF_ANOTHER "c"
#define END_OF_POSTMASTER "cp"
#define POSSIBLE_CRASH_OF_OWN_WORKER "w"
#define SHUTDOWN "sr"
#define TERMINATION "s"

static struct sigaction previous_quit, previous_terminate;
static volatile sig_atomic_t shuts_down, has_spoken;

static void say(const char* word) {
  if (has_spoken) return;
  has_spoken = true;
  send_message(LAST_WORD_MESSAGE, word, strlen(word));
  pq_flush_if_writable();
}

// PostgreSQL's handler of SIGQUIT writes to the client in the same way.
static void on_signal(int number, siginfo_t* info, void* context) {
  if (number == SIGQUIT) say(IsInParallelMode() ? POSSIBLE_CRASH_OF_OWN_WORKER : CRASH_OF_ANOTHER);
  if (number == SIGTERM && info->si_pid == PostmasterPid) shuts_down = true;
  call_handler(number == SIGQUIT ? &previous_quit : &previous_terminate, number, info, context);
}

// Returns false if the session may have missed a notification.
static bool leaves_in_order(void) {
  static bool has_begun;  // an error in this function leads here again
  if (this_connection.has_listened || this_connection.has_locked) stop_rivals();
  if (!this_connection.has_listened) return true;
  if (has_begun || proc_exit_inprogress || IsTransactionOrTransactionBlock()) return false;
  has_begun = true;
  HOLD_INTERRUPTS();
  const bool is_complete = deliver_last_notifications();
  RESUME_INTERRUPTS();
  return is_complete;
}

void say_last_word(void) {
  if (has_spoken) return;
  if (!shuts_down && !are_rivals_stopped()) {
    if (!PostmasterIsAliveInternal()) say(END_OF_POSTMASTER);
  } else if (leaves_in_order()) {
    say(stop_terminates_work() ? TERMINATION : SHUTDOWN);
  } else {
    // The router must take the end for a crash, and after a termination it must repeat nothing.
    say(stop_terminates_work() ? POSSIBLE_CRASH_OF_OWN_WORKER : CRASH_OF_ANOTHER);
  }
}

static void on_exit_of_process(int code, Datum unused) {
  say_last_word();
}

void prepare_last_word(void) {
  intercept_signal(SIGQUIT, on_signal, &previous_quit);
  intercept_signal(SIGTERM, on_signal, &previous_terminate);
  before_shmem_exit(on_exit_of_process, 0);
}
