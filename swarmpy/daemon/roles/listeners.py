"""Opens the sockets of API servers that start on their first connection."""

from __future__ import annotations

import asyncio
import socket


async def wait_for_connection(listener: socket.socket) -> None:
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(listener)
