"""Steers all ports of an address to one socket, using BPF sk_lookup instead of firewall rules.

The kernel runs the program before its normal listener lookup. The program finds the socket in a
map, which drops a socket when it is closed.
Source: Linux 5.9, Documentation/bpf/prog_sk_lookup.rst; linux/bpf.h.
"""

import ctypes
import os
import socket
import struct
from contextlib import ExitStack
from typing import Final

from swarmpy.system.linux import syscall

SOCKETS_MAX: Final = 8192
"""Two for each VIP of a network."""

_MAP_CREATE, _MAP_UPDATE, _PROGRAM_LOAD, _LINK_CREATE = 0, 2, 5, 28
_SOCKET_HASH, _LOOKUP_PROGRAM, _LOOKUP_HOOK = 18, 30, 36
_KEY: Final = struct.Struct("=4sI")
"""An address and a protocol."""
_VALUE: Final = struct.Struct("=Q")


class Steering:
    """The program and socket map of one network namespace. Every method may raise OSError."""

    def __init__(self, namespace: int) -> None:
        """`namespace` is a file descriptor of the namespace."""
        with ExitStack() as resources:
            self._map = _bpf(_MAP_CREATE, "4I", _SOCKET_HASH, _KEY.size, _VALUE.size, SOCKETS_MAX)
            resources.callback(os.close, self._map)
            code = _program(self._map)
            attr = _LOOKUP_PROGRAM, len(code), b"".join(code), b"Apache-2.0", _LOOKUP_HOOK
            program = _bpf(_PROGRAM_LOAD, "2I2Q44xI", *attr)
            resources.callback(os.close, program)
            resources.callback(os.close, _bpf(_LINK_CREATE, "3I", program, namespace, _LOOKUP_HOOK))
            self._resources = resources.pop_all()

    def steer_to(self, sock: socket.socket) -> None:
        """Steer all ports of its address and protocol to a socket. A TCP socket must be
        listening.
        """
        key = _KEY.pack(socket.inet_aton(sock.getsockname()[0]), sock.proto)
        _bpf(_MAP_UPDATE, "I4x2Q", self._map, key, _VALUE.pack(sock.fileno()))

    def close(self) -> None:
        self._resources.close()


def _program(sockets: int) -> list[bytes]:
    """Return the instructions: opcode, two registers, offset and immediate. Source: RFC 9669."""
    return [
        struct.pack("<BBhi", operation, source << 4 | destination, offset, constant)
        for operation, destination, source, offset, constant in (
            (0xBF, 6, 1, 0, 0),  # r6: the lookup context
            (0x61, 2, 6, 40, 0),  # its local_ip4
            (0x63, 10, 2, -8, 0),  # ... is the first half of the key, on the stack;
            (0x61, 2, 6, 12, 0),  # its protocol
            (0x63, 10, 2, -4, 0),  # ... is the second half
            (0x18, 1, 1, 0, sockets),  # r1: the map, which takes two instructions
            (0x00, 0, 0, 0, 0),
            (0xBF, 2, 10, 0, 0),  # r2: the key
            (0x07, 2, 0, 0, -8),
            (0x85, 0, 0, 0, 1),  # call map_lookup_elem
            (0x15, 0, 0, 7, 0),  # not found: jump to the end
            (0xBF, 7, 0, 0, 0),  # r7: the socket
            (0xBF, 1, 6, 0, 0),
            (0xBF, 2, 7, 0, 0),
            (0xB7, 3, 0, 0, 2),  # flags: use this socket even if others share its port
            (0x85, 0, 0, 0, 124),  # call sk_assign
            (0xBF, 1, 7, 0, 0),
            (0x85, 0, 0, 0, 86),  # call sk_release
            (0xB7, 0, 0, 0, 1),  # SK_PASS
            (0x95, 0, 0, 0, 0),
        )
    ]


def _bpf(command: int, layout: str, *fields: int | bytes) -> int:
    """Call bpf(2) and return its result. Fields of type bytes are passed as pointers."""
    buffers = [
        ctypes.create_string_buffer(field) if isinstance(field, bytes) else field
        for field in fields
    ]
    numbers = (
        buffer if isinstance(buffer, int) else ctypes.addressof(buffer) for buffer in buffers
    )
    attr = ctypes.create_string_buffer(struct.pack(f"={layout}", *numbers))
    return syscall("bpf", command, attr, len(attr))
