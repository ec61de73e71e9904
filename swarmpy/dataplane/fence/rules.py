"""The nftables table that lets a network namespace communicate until a deadline.

The kernel takes only a relative timeout, and the daemon can be frozen between computing and
submitting it. So a new element is added first, and the rules are switched to it only if that
happened in time. A late switch is harmless, because the element is already expiring.
"""

import secrets
from collections.abc import Callable
from pathlib import Path
from typing import Final

from swarmpy.dataplane.nftables.program import run_nft
from swarmpy.dataplane.overlay.namespace import inside

TABLE: Final = "inet swarmpy_fence"
SUBMIT_S: Final = 1.0
"""The time allowed for adding an element. Its timeout is shorter by this much."""
ATTEMPTS: Final = 5
_DECLARE: Final = f"add table {TABLE}\nadd set {TABLE} lease {{ type mark; flags timeout; }}\n"


def allow_until(namespace: Path, until_s: float, monotonic: Callable[[], float]) -> None:
    """Drop all packets from `until_s` on, or up to SUBMIT_S earlier. Blocks. Raises OSError."""
    for _ in range(ATTEMPTS):
        key, began_s = secrets.randbits(32), monotonic()
        timeout_ms = int((until_s - began_s - SUBMIT_S) * 1000)
        if timeout_ms >= 100:  # 0 would mean that it never expires
            timeout = f"{timeout_ms // 1000}s{timeout_ms % 1000}ms"
            _run(namespace, f"{_DECLARE}add element {TABLE} lease {{ {key} timeout {timeout} }}\n")
            if monotonic() - began_s > SUBMIT_S:
                continue
        _run(namespace, _DECLARE + _chain("input", key) + _chain("output", key))
        return
    raise OSError(f"nft took longer than {SUBMIT_S:g} s in each of {ATTEMPTS} attempts")


def remove(namespace: Path) -> None:
    """Blocks. Raises OSError."""
    _run(namespace, f"add table {TABLE}\ndelete table {TABLE}\n")


def _chain(hook: str, key: int) -> str:
    """The expression is the constant `key`; nft has no lookup of a literal."""
    return (
        f"add chain {TABLE} {hook} {{ type filter hook {hook} priority -500; policy drop; }}\n"
        f"flush chain {TABLE} {hook}\n"
        f"add rule {TABLE} {hook} meta mark and 0 xor {key} @lease accept\n"
    )


def _run(namespace: Path, commands: str) -> None:
    """Use the program, because a libnftables context would keep the namespace alive."""
    with inside(namespace):
        run_nft(commands)
