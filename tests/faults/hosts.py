"""The machines of a run: each has an address on a common bridge, a disk, processes and cables."""
import errno
import fcntl
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from world import NAMES, run

CLIENTS = "10.77.0.1"
STORE = "10.77.0.2"
NETWORK = "10.77.0.0/24"
# With sudo, the servers run as the user who called sudo. The user postgres might have no access to
# programs in that user's home directory.
USER, GROUP = os.environ.get("SUDO_UID", "0"), os.environ.get("SUDO_GID", "0")
if USER == "0":
    USER = GROUP = "postgres"
OWNER = f"{USER}:{GROUP}"
AS_POSTGRES = ["setpriv", f"--reuid={USER}", f"--regid={GROUP}", "--clear-groups"]
# Let the guard use a real-time priority, like the service in examples/.
AS_SERVICE = AS_POSTGRES + ["--inh-caps=+sys_nice", "--ambient-caps=+sys_nice"]


def wait_until(condition: Callable[[], bool], seconds: float, what: str) -> None:
    """Waits for an observed state; raises TimeoutError if it does not come in time."""
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise TimeoutError(f"not within {seconds:.0f} s: {what}")
        time.sleep(0.05)


def bridge_up() -> None:
    run("ip", "link", "set", "lo", "up")
    # Without an address of its own, the bridge takes one of its ports, which changes with them.
    run("ip", "link", "add", "bridge", "address", "02:00:0a:4d:00:01", "type", "bridge")
    for address in (CLIENTS, STORE):
        run("ip", "addr", "add", f"{address}/24", "dev", "bridge")
    run("ip", "link", "set", "bridge", "up")


class Disk:
    """A small file system. On a loop device, a power failure loses what was not flushed yet."""

    MEGABYTES = 1000  # each promotion adds a WAL segment, which stays for long under a light load

    def __init__(self, top: Path) -> None:
        self.top = top
        self.image = top.with_suffix(".disk")
        self.filler = top / "filler"
        self.on_device = True
        top.mkdir()
        try:
            self.format()
        except RuntimeError:  # for example in a container without loop devices
            self.on_device = False
            self.image.unlink(missing_ok=True)
            self.format()

    def format(self) -> None:
        if self.on_device:
            with open(self.image, "wb") as image:
                image.truncate(self.MEGABYTES << 20)
            run("mkfs.ext4", "-q", "-F", "-m", "0", str(self.image))
        self.attach()
        run("chown", OWNER, str(self.top))
        self.top.chmod(0o700)
        # A power failure must not undo the change of the owner.
        run("sync", "--file-system", str(self.top))

    def attach(self) -> None:
        if self.on_device:
            run("mount", "-o", "loop", str(self.image), str(self.top))
        else:
            run("mount", "-t", "tmpfs", "-o", f"size={self.MEGABYTES}m", "disk", str(self.top))

    def detach(self) -> None:
        def detached() -> bool:
            try:
                run("umount", str(self.top))
                return True
            except RuntimeError:
                return False

        wait_until(detached, 30, f"{self.top} is no longer used")

    def lose_unflushed_writes(self) -> None:
        """What a power failure leaves: FS_IOC_SHUTDOWN drops all pages and journal records that
        the file system has not sent to the device; mounting it again replays the journal."""
        fs_ioc_shutdown, without_flushing_the_log = 0x8004587D, 2
        was_filled = self.filler.exists()
        top = os.open(self.top, os.O_RDONLY)
        try:
            fcntl.ioctl(top, fs_ioc_shutdown, without_flushing_the_log.to_bytes(4, "little"))
        finally:
            os.close(top)
        self.detach()
        self.attach()
        if not was_filled:
            self.empty()  # the removal of the filler may have been lost, too

    def replace(self) -> None:
        """A new, empty disk."""
        self.detach()
        self.format()

    def fill(self) -> None:
        with open(self.filler, "wb") as filler:
            size, step = 0, 1 << 24
            while step >= 4096:
                try:
                    os.posix_fallocate(filler.fileno(), size, step)
                    size += step
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def empty(self) -> None:
        self.filler.unlink(missing_ok=True)


@dataclass(frozen=True)
class Process:
    pid: int
    program: str
    state: str  # as in /proc/PID/stat: T is stopped by a signal


class Host:
    """A machine with its own network namespace; a process belongs to it by that namespace."""

    def __init__(self, name: str, number: int, folder: Path) -> None:
        self.name = name
        self.address = f"10.77.0.{10 + number}"
        self.cable = f"to-{name}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", self.cable, "type", "veth", "peer", "name", "eth0", "netns", name)
        run("ip", "link", "set", self.cable, "master", "bridge", "up")
        run("ip", "-n", name, "link", "set", "lo", "up")
        run("ip", "-n", name, "addr", "add", f"{self.address}/24", "dev", "eth0")
        run("ip", "-n", name, "link", "set", "eth0", "up")
        self.namespace = (NAMES / name).stat().st_ino
        self.disk = Disk(folder / name)

    def inside(self, *command: str) -> list[str]:
        # Do not use `ip netns exec`. It would copy all mounts, and a disk could not be unmounted
        # while such a copy exists.
        return ["nsenter", f"--net={NAMES / self.name}", "--", *command]

    def start(self, command: Iterable[str], log: Path, folder: Path) -> "subprocess.Popen[bytes]":
        with open(log, "ab") as output:
            return subprocess.Popen(
                self.inside(*AS_SERVICE, "--", *command),
                stdout=output,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
                start_new_session=True,
                cwd="/",
                env={**os.environ, "TMPDIR": str(folder)},
            )

    # ---- cables

    def plug(self, connected: bool) -> None:
        run("ip", "link", "set", self.cable, "up" if connected else "down")

    def forget_connections(self) -> None:
        """The kernel would go on to send what a killed process has written."""
        run(*self.inside("ss", "--kill", "--tcp", "state", "all"))

    def rules(self, addresses: Iterable[str], direction: str) -> list[list[str]]:
        out = []
        for address in addresses:
            if direction != "outgoing":
                out.append(["INPUT", "-s", address, "-j", "DROP"])
            if direction != "incoming":
                out.append(["OUTPUT", "-d", address, "-j", "DROP"])
        return out

    def cut(self, addresses: Iterable[str], direction: str) -> None:
        """Packets vanish, as they do when a cable is cut. `direction`: both, incoming, outgoing."""
        for rule in self.rules(addresses, direction):
            run(*self.inside("iptables", "-w", "-A", *rule))

    def mend(self) -> None:
        run(*self.inside("iptables", "-w", "-F"))

    # ---- processes

    def processes(self, *programs: str) -> list[Process]:
        """Those that run on this host, or only the given programs ('server': all but ours)."""
        found = []
        for entry in filter(str.isdigit, os.listdir("/proc")):
            try:
                if os.stat(f"/proc/{entry}/ns/net").st_ino != self.namespace:
                    continue
                if os.getsid(int(entry)) == os.getsid(0):  # a tool of this program, such as ss
                    continue
                state = Path(f"/proc/{entry}/stat").read_text().rpartition(")")[2].split()[0]
                program = os.path.basename(os.readlink(f"/proc/{entry}/exe"))
            except OSError:  # the process has ended meanwhile
                continue
            if state in "ZX":
                continue
            kind = program if program in ("spilod", "spilo-guard") else "server"
            if not programs or kind in programs:
                found.append(Process(int(entry), program, state))
        return found

    def signal(self, number: int, processes: Iterable[Process]) -> None:
        for process in processes:
            try:
                os.kill(process.pid, number)
            except ProcessLookupError:
                pass

    def freeze(self, *programs: str) -> None:
        def all_stopped() -> bool:
            moving = [one for one in self.processes(*programs) if one.state != "T"]
            self.signal(signal.SIGSTOP, moving)
            return not moving

        wait_until(all_stopped, 30, f'{programs or "all processes"} of {self.name} are frozen')

    def thaw(self, *programs: str) -> None:
        self.signal(signal.SIGCONT, self.processes(*programs))

    def kill(self, *programs: str) -> None:
        """All at once: none of them sees another one die."""

        def gone() -> bool:
            left = self.processes(*programs)
            self.signal(signal.SIGSTOP, left)
            self.signal(signal.SIGKILL, left)
            return not left

        wait_until(gone, 30, f'{programs or "all processes"} of {self.name} have ended')
