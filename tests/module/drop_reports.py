#!/usr/bin/env python3
"""drop_reports.py PORT SERVER_PORT: lets psql use a session that reports its state.

It relays connections without TLS, and drops the reports. It prints a line for the first one.
The paths of Unix sockets can stand in place of both ports.
"""
import asyncio
import contextlib
import sys

REPORT = b"~"
OWN, SERVER = sys.argv[1:]
first_report = asyncio.Event()


async def to_server(client: asyncio.StreamReader, server: asyncio.StreamWriter) -> None:
    with contextlib.closing(server), contextlib.suppress(ConnectionError):
        while data := await client.read(1 << 16):
            server.write(data)
            await server.drain()


async def to_client(server: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    with contextlib.closing(client), contextlib.suppress(ConnectionError, EOFError):
        while header := await server.readexactly(5):
            body = await server.readexactly(int.from_bytes(header[1:], "big") - 4)
            if header.startswith(REPORT):
                first_report.set()
            else:
                client.write(header + body)
                await client.drain()


async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    server_reader, server_writer = await (
        asyncio.open_connection("127.0.0.1", int(SERVER))
        if SERVER.isdigit()
        else asyncio.open_unix_connection(SERVER)
    )
    await asyncio.gather(to_server(reader, server_writer), to_client(server_reader, writer))


async def main() -> None:
    server = await (
        asyncio.start_server(relay, "127.0.0.1", int(OWN))
        if OWN.isdigit()
        else asyncio.start_unix_server(relay, OWN)
    )
    await first_report.wait()
    print("a report has arrived", flush=True)
    await server.serve_forever()


asyncio.run(main())
