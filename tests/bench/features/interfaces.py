"""Makes one call through one interface.

Each library has a small program, its caller. `CALLER FILE` prints an empty line when it is ready.
It then reads lines of a verb and an argument, and answers each with one line that has a field of
each item of the result. The verb `watch` prints such a line for each change, and never ends.
"""
import contextlib
import os
import shutil
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from cluster import HERE, Cluster, Command, Process, output_of, running

BASELINE = "baseline"
Action = Callable[[], str]


def find_callers(binaries: Path, scratch: Path) -> tuple[dict[str, Command], dict[str, str]]:
    """Returns the command of each caller, and the reason for each missing one."""
    library, package = binaries.parent / "libspilo", HERE.parents[2] / "libspilo/python"
    python = [f"LD_LIBRARY_PATH={library}", f"PYTHONPATH={package}", sys.executable, "-B"]
    callers = {
        "C++": [str(binaries / "spilo-bench-caller")],
        "C": [str(binaries / "spilo-bench-c-caller")],
        "Python": ["env", *python, str(HERE / "caller.py")],
        "Go": [str(scratch / "caller")],
    }
    if shutil.which("go"):
        # Go's cache does not notice a change of spilo.h, so each run has its own.
        cache = os.environ.get("GOCACHE", scratch / "cache")
        settings = [f"PKG_CONFIG_PATH={binaries.parent}", f"GOCACHE={cache}", f"GOPATH={scratch}"]
        build = ["go", "build", "-buildvcs=false", "-o", *callers["Go"]]
        output_of(["env", "-C", str(HERE / "go"), *settings, "GOPROXY=off", *build])

    missing = {
        name: "Go is not installed" if name == "Go" else f"{command[0]} is not built"
        for name, command in callers.items()
        if not shutil.which(command[0])
    }
    return {name: callers[name] for name in callers if name not in missing}, missing


def read_line(process: Process) -> str:
    assert process.stdout
    if line := process.stdout.readline():
        return line
    raise RuntimeError(f"{process.args!r} has ended")


def send(process: Process, line: str) -> None:
    """A verb without an argument gets a dash."""
    print(line if " " in line else f"{line} -", file=process.stdin, flush=True)


@dataclass
class Interface:
    """A library, `spiloctl`, `REST` or the baseline, on one cluster."""

    name: str
    cluster: Cluster
    caller: Command | None
    started: list[Process] = field(default_factory=list)

    def start(self, owner: contextlib.ExitStack) -> Process:
        assert self.caller
        process = owner.enter_context(running([*self.caller, self.cluster.file]))
        read_line(process)
        return process

    def call(self, line: str, callers: int = 1) -> Action:
        """Several callers make the call at the same time."""
        while len(self.started) < callers:
            self.started.append(self.start(self.cluster))

        def act() -> str:
            for process in self.started[:callers]:
                send(process, line)
            return "".join(map(read_line, self.started[:callers]))

        return act

    def choose(
        self,
        *,
        spiloctl: list[Command],
        baseline: list[Command] | None = None,
        rest: Action | None = None,
        library: str = "",
    ) -> Action | None:
        """None: this interface lacks the feature."""
        if self.name == "REST":
            return rest
        if self.caller:
            return self.call(library) if library else None
        commands = (baseline or []) if self.name == BASELINE else spiloctl
        return (lambda: output_of(*commands)) if commands else None
