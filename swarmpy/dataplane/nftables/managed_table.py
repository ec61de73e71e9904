"""An nftables table that is always written in full, and restored after external changes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager

import structlog

from swarmpy.dataplane.netlink import Netlink
from swarmpy.dataplane.nftables.fingerprint import fingerprint, generation

log = structlog.get_logger()


class ManagedTable:
    """Both methods may raise Unavailable or OSError. The next `write` then rewrites the table."""

    def __init__(
        self,
        name: str,
        netfilter: Callable[[], AbstractContextManager[Netlink]],
        run: Callable[[str], object],
    ) -> None:
        """`netfilter` provides a netlink socket, and `run` executes nft commands."""
        self._name = name
        self._netfilter = netfilter
        self._run = run
        self._written: str | None = None
        """The commands last written, or None if the table's state is unknown."""
        self._fingerprint = 0
        self._verified_generation: int | None = None
        """The ruleset generation at which the table was last known to be correct."""

    def write(self, commands: str) -> None:
        """Run the commands that define the table, unless they are the same as last time."""
        if commands == self._written:
            return
        self._written = None
        self._run(commands)
        with self._netfilter() as netfilter:
            self._fingerprint = fingerprint(netfilter, self._name)
        self._written = commands

    def repair(self) -> bool:
        """Restore the table if it was changed externally, and return whether it was."""
        commands = self._written
        if commands is None:
            return False
        with self._netfilter() as netfilter:
            current = generation(netfilter)
            if (
                current == self._verified_generation
                or fingerprint(netfilter, self._name) == self._fingerprint
            ):
                self._verified_generation = current
                return False
        self._written = None
        self.write(commands)
        log.warning("rules_restored", table=self._name)
        return True
