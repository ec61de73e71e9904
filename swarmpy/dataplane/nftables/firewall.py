"""Lets connections to published ports pass the machine's other firewall rules.

A host with a Docker Engine forwards nothing by default (`FORWARD`, policy DROP), and nobody can
accept what another table drops. Our ACCEPT rule is in `FORWARD`, directly after the jump to
`DOCKER-USER`, so all of the administrator's rules in that chain apply first. Without Docker it is
the first rule.
"""

from __future__ import annotations

import shutil
import subprocess
from typing import Final

import structlog

from swarmpy.dataplane.nftables.skeleton import PUBLISHED_MARK
from swarmpy.errors import Unavailable

log = structlog.get_logger()

MARKED: Final = f"{PUBLISHED_MARK:#x}/{PUBLISHED_MARK:#x}"
RULE: Final = ("-m", "connmark", "--mark", MARKED, "-j", "ACCEPT")
FORWARD: Final = "FORWARD"
USER_CHAIN: Final = "DOCKER-USER"
TIMEOUT_S: Final = 10.0
ATTEMPTS: Final = 3
"""Docker may reorder `FORWARD` between our listing and our change."""


def let_through() -> None:
    """Put the ACCEPT rule in its place. Without iptables there is nothing to do.

    Docker inserts rules above it whenever it creates a network, so callers repeat this.
    """
    if shutil.which("iptables") is None:
        return
    for _ in range(ATTEMPTS):
        listing = _output("iptables", "-S", FORWARD)
        if listing is None:
            break
        commands = placement(listing)
        if not commands:
            _delete_all(USER_CHAIN)  # where earlier releases put it
            return
        _output("iptables-restore", "--noflush", stdin=commands)
    log.warning("firewall_not_opened", chain=FORWARD, rule=" ".join(RULE))


def placement(listing: str) -> str:
    """Return iptables-restore input that moves the rule to its place, or "" if it is there.

    `listing` is the output of `iptables -S FORWARD`.
    """
    prefix, ours = f"-A {FORWARD} ", " ".join(RULE)
    rules = [line.removeprefix(prefix) for line in listing.splitlines() if line.startswith(prefix)]
    others = [rule for rule in rules if rule != ours]
    jump = f"-j {USER_CHAIN}"
    index = others.index(jump) + 1 if jump in others else 0
    if rules == [*others[:index], ours, *others[index:]]:
        return ""
    deletions = [f"-D {FORWARD} {ours}"] * (len(rules) - len(others))
    return "\n".join(["*filter", *deletions, f"-I {FORWARD} {index + 1} {ours}", "COMMIT", ""])


def has_user_chain() -> bool:
    """Return whether Docker's chain for the administrator's rules exists."""
    return _iptables("-S", USER_CHAIN)


def take_away() -> None:
    """Remove the rule from wherever it is."""
    if shutil.which("iptables") is not None:
        _delete_all(USER_CHAIN)
        _delete_all(FORWARD)


def _delete_all(chain: str) -> None:
    while _iptables("-C", chain, *RULE) and _iptables("-D", chain, *RULE):
        pass


def add(table: str, *rule: str, first: bool = False) -> None:
    """Have a rule in a chain, once: at its end, or before all others.

    Raises:
        Unavailable: it was not taken.
    """
    verb = "-I" if first else "-A"
    if not _iptables("-t", table, "-C", *rule) and not _iptables("-t", table, verb, *rule):
        raise Unavailable(
            f"iptables does not take the rule: -t {table} {verb} {' '.join(rule)}",
            remedy="install iptables; load the kernel modules that the rule names",
        )


def delete(table: str, *rule: str) -> None:
    """Remove a rule, if it is there."""
    _iptables("-t", table, "-D", *rule)


def restore(text: str) -> None:
    """Put whole chains in the place of those that are there; all others stay.

    Raises:
        Unavailable: they were not taken.
    """
    if _output("iptables-restore", "--noflush", stdin=text) is None:
        raise Unavailable("iptables-restore does not take our chains", remedy="install iptables")


def remove_chain(table: str, name: str) -> None:
    """Remove a chain, if it is there and nothing leads to it."""
    _iptables("-t", table, "-F", name)
    _iptables("-t", table, "-X", name)


def _iptables(*argv: str) -> bool:
    return _output("iptables", *argv) is not None


def _output(program: str, *argv: str, stdin: str = "") -> str | None:
    """Return the program's output, or None if it failed.

    A child is spawned without copying this process (vfork): nothing of gRPC runs in it.
    """
    try:
        done = subprocess.run(
            [program, "-w", "5", *argv],
            input=stdin.encode(),
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return None if done.returncode else done.stdout.decode(errors="replace")
