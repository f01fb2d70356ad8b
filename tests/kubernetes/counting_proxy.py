#!/usr/bin/env python3
"""counting_proxy.py DIRECTORY PORT API_PORT: a proxy on 127.0.0.1 for the API server that kube_api_server.sh runs in DIRECTORY.

Prints `request METHOD PATH` for each request, and `sent BYTES` or `received BYTES` for each piece of HTTP, from the client's point of view.
"""
import asyncio
import contextlib
import re
import ssl
import sys


async def forward(
    source: asyncio.StreamReader, target: asyncio.StreamWriter, direction: str
) -> None:
    with contextlib.suppress(OSError), contextlib.closing(target):
        while piece := await source.read(1 << 16):
            for request in re.findall(rb"([A-Z]+ /[^?\s]*)\S* HTTP/1\.1\r\n", piece):
                print("request", request.decode())
            print(direction, len(piece), flush=True)
            target.write(piece)
            await target.drain()


async def serve(directory: str, port: str, api_port: str) -> None:
    as_server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    as_server.load_cert_chain(f"{directory}/api.crt", f"{directory}/api.key")
    as_client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    as_client.load_verify_locations(f"{directory}/ca.crt")

    async def connect(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_api, to_api = await asyncio.open_connection("127.0.0.1", int(api_port), ssl=as_client)
        await asyncio.gather(
            forward(from_client, to_api, "sent"), forward(from_api, to_client, "received")
        )

    server = await asyncio.start_server(connect, "127.0.0.1", int(port), ssl=as_server)
    await server.serve_forever()


asyncio.run(serve(*sys.argv[1:]))
