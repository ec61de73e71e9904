"""An nftables table that is always written in full, and restored after external changes."""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager

import structlog

from swarmpy.dataplane.netlink import Netlink
from swarmpy.dataplane.nftables.fingerprint import fingerprint, generation

log = structlog.get_logger()


def _declarations(commands: str) -> list[str]:
    return re.findall(r"^add (?:chain|set|map) .*", commands, re.MULTILINE)


def _in_place(commands: str, table: str) -> str:
    """Empty the table instead of deleting it.

    Deleting any base chain drops all queued packets, and so the SYNs of held connections.
    """
    sets = re.findall(rf"^add ((?:set|map) {re.escape(table)} \S+)", commands, re.MULTILINE)
    flushes = "".join(f"flush {name}\n" for name in (f"table {table}", *sets))
    return (
        commands.replace(f"delete table {table}\n", flushes)
        if _declarations(commands)
        else commands
    )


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
        previous, self._written = self._written, None
        is_intact = False
        if previous is not None and _declarations(previous) == _declarations(commands):
            with self._netfilter() as netfilter:
                is_intact = fingerprint(netfilter, self._name) == self._fingerprint
        self._run(_in_place(commands, self._name) if is_intact else commands)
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
