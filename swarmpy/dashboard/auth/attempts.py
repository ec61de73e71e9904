"""Limits failed logins for each client address."""

import ipaddress
from typing import Final

FAILURES_MAX: Final = 10
WINDOW_S: Final = 300.0
CLIENTS_MAX: Final = 10_000


class LoginAttempts:
    """An attempt counts as failed until `succeeded`, so concurrent ones cannot pass the limit."""

    def __init__(self) -> None:
        self._failures: dict[str, list[float]] = {}
        """The times of each client's failures. The least recently seen client is first."""

    def begin(self, address: str, now_s: float) -> float:
        """Count an attempt and return 0, or return the seconds until one is allowed."""
        client = _client_of(address)
        recent = [at_s for at_s in self._failures.pop(client, ()) if at_s > now_s - WINDOW_S]
        self._failures[client] = recent
        if len(self._failures) > CLIENTS_MAX:
            del self._failures[next(iter(self._failures))]
        if len(recent) >= FAILURES_MAX:
            return recent[0] + WINDOW_S - now_s
        recent.append(now_s)
        return 0.0

    def succeeded(self, address: str) -> None:
        """Take back one attempt. Earlier failures still count."""
        del self._failures.get(_client_of(address), [])[-1:]


def _client_of(address: str) -> str:
    """One IPv6 client usually has a whole /64."""
    try:
        parsed = ipaddress.IPv6Address(address)
    except ValueError:
        return address
    return str(parsed.ipv4_mapped or ipaddress.IPv6Network((int(parsed), 64), strict=False))
