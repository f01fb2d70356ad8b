#!/usr/bin/env python3
"""lock_handover.py BIN [CONTENDERS...]: compares `spiloctl lock` with `etcdctl lock` on one etcd.

A hand-over lasts from the end of one job to the start of the next. The tools take turns. The exit
status is 1 if a median is more than 1.2 times that of etcdctl. JOB_SECONDS is 0.1 by default.

The floor of `spiloctl lock` is two writes through etcd's JSON gateway, and the end and start of a job.
One process measures it without a lock, a watch or a keeper.
"""

import http.client
import json
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

HANDOVERS = 90  # at least, for each tool and number of contenders
ENVIRONMENT = {"PATH": os.environ["PATH"], "ETCDCTL_API": "3"}
JOB = 'echo $EPOCHREALTIME >>"$0"; sleep $1; echo $EPOCHREALTIME >>"$0"'


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


def await_watchers(address: str, least: int) -> None:
    """Each waiter of both tools has one watch."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        try:
            lines = direct.open(f"http://{address}/metrics").read().decode().splitlines()
        except OSError:
            lines = []
        for name, _, value in (line.partition(" ") for line in lines):
            if name == "etcd_debugging_mvcc_watcher_total" and float(value) >= least:
                return
        time.sleep(0.1)
    sys.exit(f"etcd has not got {least} watchers")


def job(times: Path) -> list[str]:
    return ["bash", "-c", JOB, str(times), os.environ.get("JOB_SECONDS", "0.1")]


def gaps(times: Path) -> list[float]:
    stamps = [float(line) for line in times.read_text().split()]
    return [1000 * (start - end) for end, start in zip(stamps[1::2], stamps[2::2])]


def floors(count: int, address: str, times: Path) -> list[float]:
    times.write_text("")
    gateway = http.client.HTTPConnection(address)
    for _ in range(count):
        subprocess.run(job(times), env=ENVIRONMENT, check=True)
        for path in ("deleterange", "put"):
            gateway.request("POST", f"/v3/kv/{path}", json.dumps({"key": "Zmxvb3I="}).encode())
            if not json.load(gateway.getresponse()).get("header"):
                sys.exit("etcd has refused a write")
    return gaps(times)


def hand_overs(lock: list[str], contenders: int, address: str, times: Path) -> list[float]:
    """A first holder keeps the lock until all contenders wait, so that no start disturbs a job."""
    times.write_text("")
    closed = times.with_name("closed")
    closed.touch()
    gate = subprocess.Popen(
        [*lock, "sh", "-c", f'echo; while [ -e "{closed}" ]; do sleep 0.1; done'],
        stdout=subprocess.PIPE,
        env=ENVIRONMENT,
    )
    assert gate.stdout and gate.stdout.readline()
    others = [subprocess.Popen([*lock, *job(times)], env=ENVIRONMENT) for _ in range(contenders)]
    try:
        await_watchers(address, contenders)
        closed.unlink()
        if any(one.wait() for one in (gate, *others)):
            sys.exit(f"{lock[0]} has failed")
    finally:
        for one in (gate, *others):
            one.kill()
    return gaps(times)


def compare(spiloctl: str, sizes: list[int], address: str, work: Path) -> bool:
    tools = {
        "spiloctl": [spiloctl, "-d", f"etcd3://{address}", "lock", "--quiet", "bench", "--"],
        "etcdctl": ["etcdctl", "--endpoints", address, "lock", "bench", "--"],
    }
    met = True
    for size in sizes:
        spans: dict[str, list[float]] = {name: [] for name in tools}
        floor: list[float] = []
        while len(spans["etcdctl"]) < HANDOVERS:
            for name, lock in tools.items():
                spans[name] += hand_overs(lock, size, address, work / "times")
            floor += floors(min(size, 30), address, work / "times")
        ours, theirs = (statistics.median(spans[name]) for name in tools)
        print(
            f"{size} contenders: {ours:.1f} ms, etcdctl {theirs:.1f} ms, {ours / theirs:.2f};",
            f"floor {statistics.median(floor) / theirs:.2f}",
        )
        met = met and ours <= 1.2 * theirs
    return met


def main() -> int:
    address = free_address()
    urls = [f"--{kind}-client-urls=http://{address}" for kind in ("listen", "advertise")]
    with tempfile.TemporaryDirectory() as work:
        command = ["etcd", f"--data-dir={work}/etcd", f"--listen-peer-urls=http://{free_address()}"]
        with subprocess.Popen(command + urls, stderr=subprocess.DEVNULL, env=ENVIRONMENT) as etcd:
            try:
                await_watchers(address, 0)
                sizes = [int(size) for size in sys.argv[2:]] or [4, 16, 100]
                return 0 if compare(f"{sys.argv[1]}/spiloctl", sizes, address, Path(work)) else 1
            finally:
                etcd.terminate()


if __name__ == "__main__":
    sys.exit(main())
