"""Clients that write all the time, and what was acknowledged to them.

One client for each node tries that node alone, so that two primaries show. Another one follows
target_session_attrs=read-write, as an application does.
"""
import os
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import psycopg2  # type: ignore[import]
from psycopg2.extensions import connection as Connection, cursor as Cursor  # type: ignore[import]

from checks import Ack
from cluster import SQL_PORT, Cluster
from journal import now

DatabaseError = psycopg2.Error
TABLE = "acknowledged"
# The statement returns the timeline on which it wrote, and the node that answered.
INSERT = f"""insert into {TABLE} values (%s) returning
  ('x' || substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int,
  host(inet_server_addr())"""


@dataclass
class Call:
    """A statement in progress, which is cut off when it takes too long."""

    connection: Connection
    until: float


class Client(threading.Thread):
    PATIENCE = 20.0  # seconds: commits may wait for a standby for about a ttl

    def __init__(self, number: int, hosts: list[str], names: dict[str, str]) -> None:
        super().__init__(name=f"client {number}", daemon=True)
        self.hosts, self.names = hosts, names
        self.first_row = self.row = number * 1_000_000_000
        self.acks: list[Ack] = []
        self.over = threading.Event()
        self.lock = threading.Lock()
        self.call: Call | None = None

    def run(self) -> None:
        connection: Connection | None = None
        while not self.over.is_set():
            try:
                connection = connection or self.connect()
                self.write(connection)
                pause = 0.02
            except psycopg2.Error:
                pause = 0.05
                if connection is not None and connection.closed:
                    connection = None
            self.over.wait(pause)
        if connection is not None:
            connection.close()

    def connect(self) -> Connection:
        one = len(self.hosts) == 1
        connection: Connection = psycopg2.connect(
            host=",".join(self.hosts),
            port=SQL_PORT,
            user="postgres",
            dbname="postgres",
            connect_timeout=2,
            target_session_attrs="any" if one else "read-write",
        )
        connection.autocommit = True
        return connection

    @contextmanager
    def cursor(self, connection: Connection) -> Iterator[Cursor]:
        """A cursor whose connection is cut off after PATIENCE."""
        with self.lock:
            self.call = Call(connection, time.monotonic() + self.PATIENCE)
        try:
            with connection.cursor() as cursor:
                yield cursor
        finally:
            with self.lock:
                self.call = None

    def write(self, connection: Connection) -> None:
        self.row += 1
        with self.cursor(connection) as cursor:
            begin = now()
            cursor.execute(INSERT, (self.row,))
            end = now()
            timeline, address = cursor.fetchone() or (0, "")
        self.acks.append(Ack(begin, end, self.names[address], timeline, self.row))

    def cut_off_when_late(self) -> None:
        """libpq waits without end for a server that is frozen or gone."""
        with self.lock:
            if self.call is None or time.monotonic() < self.call.until:
                return
            try:
                with socket.socket(fileno=os.dup(self.call.connection.fileno())) as line:
                    line.shutdown(socket.SHUT_RDWR)
            except (OSError, psycopg2.Error):
                pass  # the connection was closed meanwhile
            self.call = None


class Clients:
    def __init__(self, cluster: Cluster) -> None:
        names = {node.address: node.name for node in cluster.nodes}
        addresses = list(names)
        self.all = [Client(n + 1, [address], names) for n, address in enumerate(addresses)]
        self.all.append(Client(len(addresses) + 1, addresses, names))
        self.over = threading.Event()
        self.watch = threading.Thread(target=self.cut_off, name="patience", daemon=True)

    def start(self) -> None:
        self.watch.start()
        for client in self.all:
            client.start()

    def cut_off(self) -> None:
        while not self.over.wait(0.5):
            for client in self.all:
                client.cut_off_when_late()

    def stop(self) -> None:
        for client in self.all:
            client.over.set()
        for client in self.all:
            client.join(Client.PATIENCE + 30)
        self.over.set()

    def acks(self) -> list[Ack]:
        return sorted(ack for client in self.all for ack in list(client.acks))

    def latest(self) -> Ack:
        return max(client.acks[-1] for client in self.all if client.acks)

    def last_answered_by(self) -> str:
        """The node that leads, as the clients see it."""
        return self.latest().node

    def count(self) -> int:
        return sum(len(client.acks) for client in self.all)


def query(address: str, statement: str) -> list[tuple[object, ...]]:
    connection = psycopg2.connect(
        host=address,
        port=SQL_PORT,
        user="postgres",
        dbname="postgres",
        connect_timeout=10,
        options="-c statement_timeout=60000",
    )
    try:
        connection.autocommit = True
        with connection.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall()) if cursor.description else []
    finally:
        connection.close()
