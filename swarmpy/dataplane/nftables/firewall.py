"""Lets connections to published ports pass the host's other firewall rules.

A host with a Docker Engine forwards nothing by default (`FORWARD`, policy DROP), and one table
cannot accept what another drops. SwarmPy's ACCEPT rule is in `FORWARD`, directly after the jump to
`DOCKER-USER`, so all of the administrator's rules in that chain apply first. Without Docker it is
the first rule.

A second rule, at the start of `INPUT`, accepts the swarm's own connections to the host
(`host/rules.py`). Ports for other hosts are left to the administrator.
"""

import functools
import shutil
import subprocess
from collections.abc import Callable
from typing import Final

import structlog

from swarmpy.dataplane.netlink import Netlink
from swarmpy.dataplane.nftables.fingerprint import generation
from swarmpy.dataplane.nftables.skeleton import INTERNAL_MARK, PUBLISHED_MARK
from swarmpy.errors import Unavailable

log = structlog.get_logger()

MARKED: Final = f"{PUBLISHED_MARK:#x}/{PUBLISHED_MARK:#x}"
RULE: Final = ("-m", "connmark", "--mark", MARKED, "-j", "ACCEPT")
INTERNAL: Final = f"{INTERNAL_MARK:#x}/{INTERNAL_MARK:#x}"
INPUT_RULE: Final = ("INPUT", "-m", "connmark", "--mark", INTERNAL, "-j", "ACCEPT")
FORWARD: Final = "FORWARD"
USER_CHAIN: Final = "DOCKER-USER"
TIMEOUT_S: Final = 10.0
ATTEMPTS: Final = 3
"""Docker may reorder `FORWARD` between our listing and our change."""


class RepeatedCheck:
    """Repeats a check of iptables rules, which starts processes, only if they may have changed."""

    def __init__(self, check: Callable[[], bool], netfilter: Netlink) -> None:
        """`check` returns whether the rules are now correct."""
        self._check = check
        self._netfilter = netfilter
        self._verified_generation: int | None = None

    @property
    def is_verified(self) -> bool:
        """Whether the rules were correct, and stay so until the nftables generation changes."""
        return self._verified_generation is not None

    def run(self) -> None:
        """Raises OSError."""
        is_legacy = not _uses_nftables() and shutil.which("iptables") is not None
        current = None if is_legacy else generation(self._netfilter)
        if current is None or current != self._verified_generation:
            self._verified_generation = current if self._check() else None


@functools.cache
def _uses_nftables() -> bool:
    """Changes made with iptables-legacy do not increment the nftables generation."""
    return "nf_tables" in (_output("iptables", "--version") or "")


def ensure_input_rule() -> bool:
    """Accept the swarm's own connections to the host, and return whether the rule is in place."""
    return (
        shutil.which("iptables") is None
        or _iptables("-C", *INPUT_RULE)
        or _iptables("-I", *INPUT_RULE)
    )


def remove_input_rule() -> None:
    while _iptables("-D", *INPUT_RULE):
        pass


def ensure_accept_rule() -> bool:
    """Put the ACCEPT rule in its place, and return whether it is there or iptables is missing.

    Docker inserts rules above it whenever it creates a network, so callers repeat this.
    """
    if shutil.which("iptables") is None:
        return True
    for _ in range(ATTEMPTS):
        listing = _output("iptables", "-S", FORWARD)
        if listing is None:
            break
        commands = placement(listing)
        if not commands:
            _delete_all(USER_CHAIN)  # where earlier releases put it
            return True
        _output("iptables-restore", "--noflush", stdin=commands)
    log.warning("firewall_not_opened", chain=FORWARD, rule=" ".join(RULE))
    return False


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


def list_rules(table: str) -> str:
    """Return the chains and rules of a table. Raises Unavailable."""
    listing = _output("iptables", "-t", table, "-S")
    if listing is None:
        raise Unavailable(f"iptables cannot list the table {table}", remedy="install iptables")
    return listing


def has_user_chain() -> bool:
    """Return whether Docker's chain for the administrator's rules exists."""
    return _iptables("-S", USER_CHAIN)


def remove_accept_rule() -> None:
    """Remove the rule from wherever it is."""
    if shutil.which("iptables") is not None:
        _delete_all(USER_CHAIN)
        _delete_all(FORWARD)


def _delete_all(chain: str) -> None:
    while _iptables("-C", chain, *RULE) and _iptables("-D", chain, *RULE):
        pass


def add(table: str, *rule: str, first: bool = False) -> None:
    """Add a rule to a chain unless it exists: at the end, or at the start if `first` is set.

    Raises:
        Unavailable: iptables rejected the rule.
    """
    verb = "-I" if first else "-A"
    if not _iptables("-t", table, "-C", *rule) and not _iptables("-t", table, verb, *rule):
        raise Unavailable(
            f"iptables rejected the rule: -t {table} {verb} {' '.join(rule)}",
            remedy="install iptables and load the kernel modules that the rule uses",
        )


def delete(table: str, *rule: str) -> None:
    """Remove a rule if it exists."""
    _iptables("-t", table, "-D", *rule)


def delete_with_target(table: str, chain: str, target: str) -> None:
    """Remove the rules of a chain that jump to a target."""
    for line in (_output("iptables", "-t", table, "-S", chain) or "").splitlines():
        if line.endswith(f" -j {target}"):
            delete(table, *line.split()[1:])


def restore(text: str) -> None:
    """Replace the chains in `text`, leaving all others unchanged.

    Raises:
        Unavailable: iptables-restore rejected them.
    """
    if _output("iptables-restore", "--noflush", stdin=text) is None:
        raise Unavailable("iptables-restore rejected SwarmPy's chains", remedy="install iptables")


def remove_chain(table: str, name: str) -> None:
    """Remove a chain if it exists and no rule refers to it."""
    _iptables("-t", table, "-F", name)
    _iptables("-t", table, "-X", name)


def _iptables(*argv: str) -> bool:
    return _output("iptables", *argv) is not None


def _output(program: str, *argv: str, stdin: str = "") -> str | None:
    """Return the program's output, or None if it failed.

    The child is spawned with vfork, so no gRPC code runs in it.
    """
    try:
        result = subprocess.run(
            [program, "-w", "5", *argv],
            input=stdin.encode(),
            capture_output=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    return None if result.returncode else result.stdout.decode(errors="replace")
