"""A switch that delays, holds or drops frames. It needs no netem in the kernel."""
import heapq
import multiprocessing
import os
import random
import select
import socket
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from machines import APPLICATION, NODES, Failure, Link, now, run

MACHINES = (*NODES, APPLICATION)
ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR, PACKET_IGNORE_OUTGOING, SO_RCVBUFFORCE = 3, 263, 15, 23, 33
# A frame begins with a virtio header of 10 bytes, which keeps segmentation and checksums offloaded.
# The last byte of a machine's MAC address is its number.
DESTINATION = 10


def open_port(machine: int) -> socket.socket:
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    port.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 16 << 20)
    port.bind((f"cable{machine}", ETH_P_ALL))
    return port


class Relay:
    """Each frame takes `delay` ± `jitter` seconds. The frames of a link keep their order."""

    def __init__(self, delay: float, jitter: float) -> None:
        self.delay, self.jitter = delay, jitter
        self.held_until = multiprocessing.RawArray("d", max(MACHINES) + 1)
        self.dropped_until = multiprocessing.RawArray("d", max(MACHINES) + 1)
        self.ports = {machine: open_port(machine) for machine in MACHINES}

    def stall(self, machines: Iterable[int], seconds: float, drops: bool) -> None:
        """No frame reaches or leaves these machines until this function returns."""
        end = now() + seconds
        for machine in machines:
            (self.dropped_until if drops else self.held_until)[machine] = end
        time.sleep(seconds)

    def links_of(self, source: int, frame: bytes) -> list[Link]:
        """A frame for the operator's machine takes the bridge."""
        is_multicast, number = frame[DESTINATION] & 1, frame[DESTINATION + 5]
        is_machine = frame[DESTINATION + 3] == 0
        targets = [n for n in MACHINES if n != source and (is_multicast or n == number)]
        return [(source, n) for n in targets if is_multicast or is_machine]

    def forward(self) -> None:
        os.nice(-20)
        sources = {port: machine for machine, port in self.ports.items()}
        queue: list[tuple[float, int, bytes]] = []
        last: dict[Link, float] = {}
        while True:
            timeout = max(0, queue[0][0] - now()) if queue else None
            for port in select.select(list(sources), [], [], timeout)[0]:
                try:
                    frame = port.recv(1 << 17)
                except OSError:  # the machine has lost power
                    continue
                for link in self.links_of(sources[port], frame):
                    if any(now() < self.dropped_until[end] for end in link):
                        continue
                    due = now() + self.delay + random.uniform(-self.jitter, self.jitter)
                    held = max(self.held_until[end] for end in link)
                    last[link] = max(due, held, last.get(link, 0) + 1e-6)
                    heapq.heappush(queue, (last[link], link[1], frame))

            while queue and queue[0][0] <= now():
                _, target, frame = heapq.heappop(queue)
                with suppress(OSError):  # the queue is full, or the machine is off
                    self.ports[target].send(frame, socket.MSG_DONTWAIT)


def isolate_ports(state: str) -> None:
    """The bridge forwards nothing between its isolated ports."""
    commands = "".join(f"link set dev cable{n} isolated {state}\n" for n in MACHINES)
    run("bridge", "-batch", "-", stdin=commands)


@contextmanager
def relayed(delay: float = 0, jitter: float = 0) -> Iterator[Relay]:
    relay = Relay(delay, jitter)
    process = multiprocessing.get_context("fork").Process(target=relay.forward, daemon=True)
    process.start()
    isolate_ports("on")
    yield relay
    if not process.is_alive():
        raise Failure("the relay has ended")
    isolate_ports("off")
    process.kill()
    for port in relay.ports.values():
        port.close()
