"""HTTP messages as they arrive, and a lenient reader for HTTP/1.

All text in this package is Latin-1, so that each character stands for one byte.
"""

import socket
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import BinaryIO

ENCODING = "latin-1"


@dataclass
class Message:
    """A request or a response. Lines have no line ending."""

    first_line: str
    lines: list[str]
    body: str = ""
    trailers: list[str] = field(default_factory=list)

    @property
    def status(self) -> int:
        return int(self.first_line.partition(" ")[2].lstrip()[:3])

    @property
    def is_chunked(self) -> bool:
        return "chunked" in self.header("transfer-encoding").lower()

    def header(self, name: str) -> str:
        return value_of(self.lines, name) or ""


def split_line(line: str) -> tuple[str, str]:
    """Return the lowercase name of a header line, and its value without surrounding spaces."""
    name, _, value = line.partition(":")
    return name.lower(), value.strip(" \t")


def value_of(lines: Iterable[str], name: str) -> str | None:
    """Return the joined values of a header, or None if no line has that lowercase name."""
    values = [value for found, value in map(split_line, lines) if found == name]
    if not values:
        return None
    separator = "; " if name == "cookie" else ", "
    return separator.join(values)


def join_lines(*lines: str) -> str:
    """Return the lines, each with CRLF, followed by an empty line."""
    return "".join(f"{line}\r\n" for line in (*lines, ""))


def chunked(body: str, *trailers: str) -> str:
    """Encode a body as one chunk, followed by the last chunk and the trailers."""
    return f"{len(body):x}\r\n{body}\r\n0\r\n{join_lines(*trailers)}"


def write(sock: socket.socket, text: str) -> None:
    sock.sendall(text.encode(ENCODING))


def read_head(stream: BinaryIO) -> Message:
    """Raises EOFError if the connection closes first."""
    return Message(read_line(stream), _read_fields(stream))


def read_body(stream: BinaryIO, message: Message) -> None:
    """Add the body and the trailers that the head announces. Raises EOFError or ValueError."""
    if not message.is_chunked:
        message.body = _read_exactly(stream, int(message.header("content-length") or 0))
        return
    chunks = []
    while size := int(read_line(stream).partition(";")[0], 16):
        chunks.append(_read_exactly(stream, size))
        read_line(stream)
    message.body = "".join(chunks)
    message.trailers = _read_fields(stream)


def read_line(stream: BinaryIO) -> str:
    line = stream.readline().decode(ENCODING)
    if not line.endswith("\n"):
        raise EOFError
    return line.removesuffix("\n").removesuffix("\r")


def _read_fields(stream: BinaryIO) -> list[str]:
    lines: list[str] = []
    while line := read_line(stream):
        if lines and line[0] in " \t":  # a folded line continues the previous one
            lines[-1] += " " + line.lstrip(" \t")
        else:
            lines.append(line)
    return lines


def _read_exactly(stream: BinaryIO, size: int) -> str:
    data = stream.read(size)
    if len(data) < size:
        raise EOFError
    return data.decode(ENCODING)
