"""Aborts the TCP sockets of other processes on this host. All calls block.

Source: sock_diag(7), pidfd_getfd(2), and AF_UNSPEC in connect(2).
"""

import errno
import os
import socket
from collections.abc import Collection, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from swarmpy.dataplane.connections import ClientSocket
from swarmpy.dataplane.netlink import Message, Netlink
from swarmpy.system.linux import libc, pidfd_getfd, pidfd_open

_SOCK_DESTROY: Final = 21
_UNSPECIFIED_ADDRESS: Final = bytes(16)


def abort_sockets(sock_diag: Netlink, sockets: Collection[ClientSocket]) -> None:
    """Make every current and later call on these sockets fail. Raises OSError."""
    try:
        _destroy(sock_diag, sockets)
    except OSError as error:
        # The kernel lacks CONFIG_INET_DIAG_DESTROY, or the daemon is not root.
        if error.errno not in {errno.EOPNOTSUPP, errno.EPERM}:
            raise
        for pid, number, inode in _descriptors({one.inode for one in sockets}):
            with suppress(ProcessLookupError):
                _disconnect(pid, number, inode)


def _destroy(sock_diag: Netlink, sockets: Collection[ClientSocket]) -> None:
    sock_diag.execute((Message(_SOCK_DESTROY, 0, one.request) for one in sockets), missing_ok=True)


def _descriptors(inodes: Collection[int]) -> Iterator[tuple[int, int, int]]:
    """Yield a process id, a descriptor of that process and the inode, for each of these sockets."""
    wanted = {f"socket:[{inode}]": inode for inode in inodes}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited, or belongs to another user
            for link in (process / "fd").iterdir() if wanted else ():
                with suppress(FileNotFoundError):
                    if inode := wanted.pop(str(link.readlink()), 0):
                        yield int(process.name), int(link.name), inode


def _disconnect(pid: int, number: int, inode: int) -> None:
    with ExitStack() as stack:
        stack.callback(os.close, pidfd := pidfd_open(pid))
        stack.callback(os.close, copy := pidfd_getfd(pidfd, number))
        if os.fstat(copy).st_ino == inode:  # the process may have reused the number
            libc("connect", copy, _UNSPECIFIED_ADDRESS, len(_UNSPECIFIED_ADDRESS))
            # This fails with ENOTCONN, but makes the socket readable, as a reset does.
            with suppress(OSError):
                libc("shutdown", copy, socket.SHUT_RDWR)
