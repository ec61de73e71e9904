"""Tells a periodic repair whether the kernel's network state may have changed since it last ran.

Source: rtnetlink(7)
"""

import socket
from typing import Final

from swarmpy.dataplane.netlink import NETFILTER, ROUTE, Netlink
from swarmpy.dataplane.nftables.fingerprint import generation

UNANNOUNCED_S: Final = 30.0
"""How long a change may go unnoticed if the kernel does not announce it, as for most sysctls."""

_LINK, _IPV4_ADDRESS, _IPV4_ROUTE, _IPV4_RULE, _IPV4_NETCONF = 1, 5, 7, 8, 24
_GROUPS: Final = (_LINK, _IPV4_ADDRESS, _IPV4_ROUTE, _IPV4_RULE, _IPV4_NETCONF)
"""The last one announces the sysctls `ip_forward` and `rp_filter`."""
_QUEUE_BYTES: Final = 4096
"""One notification is enough, so the kernel may drop the others."""


class KernelChanges:
    """Watches nftables, links, and IPv4 addresses, routes and routing rules.

    It watches the network namespace of the thread that creates it, which may raise OSError.
    """

    def __init__(self) -> None:
        self._netfilter = Netlink(NETFILTER)
        self._events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, ROUTE)
        self._events.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _QUEUE_BYTES)
        self._events.bind((0, sum(1 << (group - 1) for group in _GROUPS)))
        self._generation: int | None = None
        self._reported_at_s = float("-inf")

    def take(self, now_s: float) -> bool:
        """Return whether anything may have changed since the last call. It does not block."""
        before = self._generation
        try:
            self._generation = generation(self._netfilter)
        except OSError:
            return True
        is_announced = self._drain_events() or self._generation != before
        if is_announced or now_s - self._reported_at_s >= UNANNOUNCED_S:
            self._reported_at_s = now_s
            return True
        return False

    def _drain_events(self) -> bool:
        """Return whether there were any. A flood of them cannot keep this from returning."""
        for count in range(_QUEUE_BYTES):
            try:
                self._events.recv(1, socket.MSG_DONTWAIT)
            except BlockingIOError:
                return count > 0
            except OSError:  # the queue has overflowed
                continue
        return True

    def close(self) -> None:
        self._events.close()
        self._netfilter.close()
