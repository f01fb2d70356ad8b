"""Namespaces of our own for network, mounts, shared memory and processes.

All that a run starts or mounts belongs to them and ends with this program, however it ends. The
machine's own network never sees any of it, and /proc shows the processes of this run only.
"""
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

INSIDE = "--inside"  # the first argument of the program once it runs in its namespaces
NAMES = Path("/run/netns")


def enter(program: str, arguments: list[str]) -> None:
    """Starts the program again in new namespaces; returns there, in a process that may wait."""
    if arguments[:1] != [INSIDE]:
        become_root = [] if os.geteuid() == 0 else ["sudo"]
        if become_root and not shutil.which("sudo"):
            sys.exit("Network namespaces need root. Run this program as root, or install sudo.")
        os.execvp(
            (become_root + ["unshare"])[0],
            [
                *become_root,
                "unshare",
                "--net",
                "--mount",
                "--ipc",
                "--pid",
                "--fork",
                "--kill-child",
                "--mount-proc",
                "--propagation",
                "private",
                "--",
                sys.executable,
                "-B",
                program,
                INSIDE,
                *arguments,
            ],
        )
    child = os.fork()
    if child != 0:
        reap_until_end_of(child)
    # Mount a separate file system for the names of the network namespaces, so that other runs do
    # not see them.
    NAMES.mkdir(parents=True, exist_ok=True)
    run("mount", "-t", "tmpfs", "netns", str(NAMES))
    # A killed PostgreSQL leaves its shared memory behind. Some thousand of these segments would keep
    # every PostgreSQL on this machine from starting.
    temporary = Path(tempfile.gettempdir())
    run("mount", "-t", "tmpfs", "shm", "/dev/shm")
    temporary.mkdir(parents=True, exist_ok=True)  # it may have been below /dev/shm


def reap_until_end_of(child: int) -> None:
    """The first process of a process namespace inherits all orphans and must collect them."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the child reports before it ends
    signal.signal(signal.SIGTERM, lambda *_: os.kill(child, signal.SIGINT))
    while True:
        pid, status = os.wait()
        if pid == child:
            code = os.waitstatus_to_exitcode(status)
            if code < 0:
                print(f"The run was ended by signal {-code}.", file=sys.stderr, flush=True)
            os._exit(code if code >= 0 else 128 - code)  # as a shell reports a signal


def run(*command: str) -> str:
    """Runs a command of the system and returns its output; raises RuntimeError with its message."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    except OSError as error:
        raise RuntimeError(f"{command[0]}: {error.strerror}") from error
    if done.returncode != 0:
        raise RuntimeError(f'{" ".join(command)}: {done.stderr.strip() or done.returncode}')
    return done.stdout
