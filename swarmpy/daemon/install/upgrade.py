"""Moves a node to another installed version, and back if it does not become healthy."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn, Protocol

from swarmpy.daemon.install.version_skew import skew_problem
from swarmpy.errors import Locked, RolledBack, SwarmPyError, WrongState

LOG_HINT = "swarmpy daemon logs shows the daemon's log"


@dataclass(frozen=True, slots=True)
class Installation:
    """A Python environment that contains SwarmPy."""

    environment: Path
    version: str

    def __str__(self) -> str:
        """The version, with the build's suffix if the directory has one."""
        name = self.environment.name
        return name if name.startswith(f"{self.version}+") else self.version


@dataclass(frozen=True, slots=True)
class RunningDaemon:
    pid: int
    installation: Installation


class UpgradeTarget(Protocol):
    """The node that is upgraded."""

    def daemon(self) -> RunningDaemon | None:
        """Return the daemon if it responds."""

    def problems(self) -> list[str]:
        """Return the reasons why this is a bad time to restart the node."""

    def node_versions(self) -> Mapping[str, str]:
        """Return the versions of the swarm's nodes by name, as far as this node knows them."""

    def state_format(self) -> int:
        """Return the format of the state directory. It rises with each one-way conversion."""

    def restart(self, installation: Installation) -> None:
        """Restart the node with this version and wait until it is ready.

        Raises:
            Locked: it runs, and still waits for a key.
            SwarmPyError: it does not get ready.
        """

    def monitor(self) -> None:
        """Watch the node for a while. Raises SwarmPyError unless it stays healthy."""


@dataclass(frozen=True, slots=True)
class Upgrade:
    """One upgrade of one node."""

    node: UpgradeTarget
    activate: Callable[[Installation], None]
    """Makes a version the one that the `swarmpy` command runs."""
    report: Callable[[str], None]
    force: bool = False

    def check_node(self) -> None:
        """Raise WrongState if the node should not be restarted now."""
        if not self.force and (problems := self.node.problems()):
            raise WrongState(
                f"the node was not upgraded: {'; '.join(problems)}",
                remedy="resolve that first, or use --force",
            )

    def run(self, new: Installation, fallback: Installation) -> Installation:
        """Move the node to `new`, and return the version that it ran before.

        `fallback` counts as that version if the daemon is not running.

        Raises:
            RolledBack: the new version failed, and the node runs the old one again.
            WrongState: the upgrade was refused, or it failed and could not be undone.
            Locked: the new version runs, but its health is unknown.
        """
        before = self.node.daemon()
        old = before.installation if before else fallback
        if before and old.environment == new.environment:
            self.activate(new)
            return old
        # This comes first, because a much older daemon may lack the calls of the other checks.
        self._check_skew(new, {"this node": old.version})
        self.check_node()
        self._check_skew(new, self.node.node_versions())
        old_format = self.node.state_format()
        try:
            self.report(f"restarting the node with {new}")
            self.node.restart(new)
            self.report("the node is ready; checking that it stays healthy")
            self.node.monitor()
        except Locked:
            self.activate(new)
            raise Locked(
                f"the node runs {new}, but it is locked, so its health was not checked",
                remedy="run swarmpy unlock, then swarmpy doctor",
            ) from None
        except (SwarmPyError, KeyboardInterrupt) as error:
            reason = error.message if isinstance(error, SwarmPyError) else "interrupted"
            failure = f"the upgrade to {new} failed: {reason}"
            if before and self.node.daemon() == before:
                raise WrongState(
                    f"{failure}\nthe node was not restarted, and still runs {old}",
                    remedy=error.remedy if isinstance(error, SwarmPyError) else "",
                ) from None
            self._go_back(old, new, old_format, failure)
        self.activate(new)
        return old

    def _check_skew(self, new: Installation, versions: Mapping[str, str]) -> None:
        if not self.force and (skew := skew_problem(new.version, versions)):
            raise WrongState(
                skew, remedy="move all nodes one minor version at a time, or use --force"
            )

    def _go_back(
        self, old: Installation, new: Installation, old_format: int, failure: str
    ) -> NoReturn:
        if old.environment == new.environment:
            raise WrongState(f"{failure}\nthere is no other version to go back to", remedy=LOG_HINT)
        if self.node.state_format() > old_format:
            self.activate(new)
            raise WrongState(
                f"{failure}\ngoing back is impossible: {new} has converted the node's state, and "
                f"{old} cannot read it",
                remedy="fix the cause and run swarmpy restart, or install another version with "
                f"swarmpy upgrade --force SOURCE; {LOG_HINT}",
            )
        self.report(f"{new} failed; going back to {old}")
        self.activate(old)
        try:
            self.node.restart(old)
        except Locked:
            raise RolledBack(
                f"{failure}\nthe node runs {old} again, and is locked", remedy="swarmpy unlock"
            ) from None
        except SwarmPyError as error:
            raise WrongState(
                f"{failure}\ngoing back to {old} failed too: {error.message}", remedy=LOG_HINT
            ) from None
        raise RolledBack(f"{failure}\nthe node runs {old} again", remedy=LOG_HINT)
