#!/usr/bin/python3
"""pause_client.py MARKER COMMAND…: a launcher for pg_regress, which pauses a test in its middle.

If the file `chosen` names the test, its client stops at the middle one of the MARKERs in its
output. The launcher then writes the test's name and its own process ID to descriptor 3, and waits
for SIGUSR1.
"""
import fcntl
import os
import signal
import subprocess
import sys
from pathlib import Path


def main() -> None:
    marker, command = sys.argv[1].encode(), sys.argv[2:]
    name = Path(os.readlink("/proc/self/fd/0")).stem
    if name not in Path("chosen").read_text().split():
        os.execv(command[0], command)
    left = Path(f"expected/{name}.out").read_bytes().count(marker) // 2

    # This pipe holds one write. So the client waits at the same point in each run.
    output, client_end = os.pipe2(os.O_DIRECT | os.O_CLOEXEC)
    fcntl.fcntl(client_end, fcntl.F_SETPIPE_SZ, 1)
    client = subprocess.Popen(command, stdout=client_end, stderr=client_end)
    os.close(client_end)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    while written := os.read(output, 1 << 16):
        sys.stdout.buffer.write(written)
        before, left = left, left - written.count(marker)
        if left < 0 <= before:
            os.write(3, f"{name} {os.getpid()}\n".encode())
            signal.sigwait([signal.SIGUSR1])
    sys.exit(client.wait())


if __name__ == "__main__":
    main()
