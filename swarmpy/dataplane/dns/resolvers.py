"""Lists the host's upstream resolvers, with those that recently failed last.

Source: resolv.conf(5).
"""

import ipaddress
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from swarmpy.interfaces import Clock

RESOLV_CONF: Final = Path("/etc/resolv.conf")
SERVERS_MAX: Final = 3
"""The same limit as in the C library."""
PENALTY_S: Final = 30.0
"""How long a resolver that did not respond is tried last."""


class Resolvers:
    """The resolvers in resolv.conf, which is read again when it changes."""

    def __init__(self, clock: Clock, path: Path = RESOLV_CONF) -> None:
        self._clock = clock
        self._path = path
        self._read_ns = -1
        self._servers: list[str] = []
        self._failed_s: dict[str, float] = {}

    def in_order(self, exclude: Collection[str] = ()) -> list[str]:
        """Return the resolvers in the order to try them, except those in `exclude`."""
        self._reload()
        now_s = self._clock.monotonic()
        servers = [server for server in self._servers if server not in exclude]
        return sorted(servers, key=lambda server: now_s < self._failed_s.get(server, 0.0))

    def record_failure(self, server: str) -> None:
        """Try this resolver last for `PENALTY_S`."""
        self._failed_s[server] = self._clock.monotonic() + PENALTY_S

    def record_success(self, server: str) -> None:
        self._failed_s.pop(server, None)

    def _reload(self) -> None:
        try:
            changed_ns = self._path.stat().st_mtime_ns
            if changed_ns == self._read_ns:
                return
            text = self._path.read_text(errors="replace")
        except OSError:
            self._servers, self._read_ns = [], -1
            return
        self._read_ns = changed_ns
        self._servers = list(dict.fromkeys(parse_nameservers(text)))[:SERVERS_MAX]
        self._failed_s.clear()


def parse_nameservers(text: str) -> Iterator[str]:
    """Yield the nameserver addresses in the text of a resolv.conf."""
    for line in text.splitlines():
        fields = line.split()
        if len(fields) < 2 or fields[0] != "nameserver":
            continue
        try:
            yield str(ipaddress.ip_address(fields[1]))
        except ValueError:
            continue
