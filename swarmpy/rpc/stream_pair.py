"""Wraps an asyncio transport in a StreamReader and a StreamWriter."""

import asyncio

type Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def streams_of(transport: asyncio.Transport, buffer_bytes: int = 64 << 10) -> Streams:
    """Return streams for a transport that has not started reading."""
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader(buffer_bytes, loop=loop)
    protocol = asyncio.StreamReaderProtocol(reader, loop=loop)
    transport.set_protocol(protocol)
    protocol.connection_made(transport)
    transport.resume_reading()
    return reader, asyncio.StreamWriter(transport, protocol, reader, loop)
