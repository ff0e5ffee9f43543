"""Add TLS between plaintext servers, as in LXD and go-dqlite, with a relay beside each server.

A server's connections to Raft ports are redirected to its own relay, which connects to the peer's relay with TLS. This
file is also the relay's program.
"""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import struct
import sys
from contextlib import suppress
from typing import TYPE_CHECKING

from tests.support.paths import CERTIFICATE
from tests.support.rig.rig import PORT
from tests.support.rig.servers import Program

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.rig.network import Network

TLS_PORT = 9443
"""Where relays listen for one another."""
INSIDE_PORT = 9001
"""Where a relay accepts the connections of its own server."""
ORIGINAL_DESTINATION = 80
"""SO_ORIGINAL_DST: where a connection went before it was redirected."""
TIMEOUT_SECONDS = 1.0
"""Seconds before a server learns that its connection failed, because it would retry immediately."""


class Relay(Program):
    """The relay of a host. The host must exist already, and its server must not run yet."""

    def __init__(self, network: Network, host: int, folder: Path) -> None:
        command = [*network.command(host), sys.executable, "-m", "tests.support.rig.relay", network.ip(host)]
        super().__init__(command, folder)
        folder.mkdir()
        network.redirect(host, PORT, INSIDE_PORT)

    def ready(self) -> bool:
        """Whether it accepts connections."""
        return "ready" in self.output


async def _run(ip: str) -> None:
    server_side = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_side.load_cert_chain(CERTIFICATE)
    client_side = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client_side.check_hostname = False
    client_side.verify_mode = ssl.CERT_NONE

    async def outgoing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        wanted = writer.get_extra_info("socket").getsockopt(socket.SOL_IP, ORIGINAL_DESTINATION, 16)
        host = socket.inet_ntoa(struct.unpack("!4x4s8x", wanted)[0])
        await _join(reader, writer, host, TLS_PORT, client_side)

    async def incoming(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await _join(reader, writer, ip, PORT, None)

    await asyncio.start_server(outgoing, "127.0.0.1", INSIDE_PORT)
    await asyncio.start_server(incoming, ip, TLS_PORT, ssl=server_side)
    print("ready", flush=True)
    await asyncio.to_thread(os.read, 0, 1)


async def _join(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str, port: int, tls: ssl.SSLContext | None
) -> None:
    """Connect onwards, and forward data in both directions until one side closes."""
    try:
        other_reader, other_writer = await asyncio.open_connection(host, port, ssl=tls)
    except OSError:
        await asyncio.sleep(TIMEOUT_SECONDS)
        writer.close()
        return
    ways = [asyncio.create_task(_pass(reader, other_writer)), asyncio.create_task(_pass(other_reader, writer))]
    await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
    writer.close()
    other_writer.close()


async def _pass(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


if __name__ == "__main__":
    asyncio.run(_run(sys.argv[1]))
