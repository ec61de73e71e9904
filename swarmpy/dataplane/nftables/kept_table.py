"""A table that is written whole, and put back when somebody else changes it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager

import structlog

from swarmpy.dataplane.nftables.fingerprint import fingerprint, generation
from swarmpy.dataplane.nftables.netlink import Netlink

log = structlog.get_logger()


class KeptTable:
    """Both methods may raise Unavailable or OSError; what is there is then written anew."""

    def __init__(
        self,
        name: str,
        netfilter: Callable[[], AbstractContextManager[Netlink]],
        run: Callable[[str], object],
    ) -> None:
        """`netfilter` lends a way to ask the kernel, `run` gives it commands."""
        self._name = name
        self._netfilter = netfilter
        self._run = run
        self._written: str | None = None
        """What was written last; None: not known."""
        self._fingerprint = 0
        self._right_at: int | None = None
        """Generation of the kernel's rules at which it was certain to be as it should."""

    def write(self, commands: str) -> None:
        """Make the table what these commands make of it, unless they were the last ones."""
        if commands == self._written:
            return
        self._written = None
        self._run(commands)
        with self._netfilter() as netfilter:
            self._fingerprint = fingerprint(netfilter, self._name)
        self._written = commands

    def mend(self) -> bool:
        """Return whether somebody had changed it."""
        commands = self._written
        if commands is None:
            return False
        with self._netfilter() as netfilter:
            now = generation(netfilter)
            if now == self._right_at or fingerprint(netfilter, self._name) == self._fingerprint:
                self._right_at = now
                return False
        self._written = None
        self.write(commands)
        log.warning("rules_put_back", table=self._name)
        return True
