"""Keeps the swarm's routing rules before those of other programs, such as VPNs. Blocks.

The rules share a block of ten priorities. `wg-quick` inserts its rules before the first existing
one, so the block moves when that happens. All of them have the protocol "kernel", which
systemd-networkd does not delete.
"""

import socket
from collections.abc import Callable, Iterable
from typing import Final

from swarmpy.dataplane.rtnetlink import RTPROT_KERNEL, Rtnetlink, Rule

DEFAULT_START: Final = 5000
"""Before Tailscale's rules, which start at 5210."""
BLOCK_SIZE: Final = 10
RESERVED_BELOW: Final = 100
"""Rules with a lower priority stay first, so that there is always room before the block."""


def block_start(installed: Iterable[Rule]) -> int:
    """Return the block's first priority. It is aligned, so an old and a new block never overlap."""
    others = (rule.priority for rule in installed if rule.protocol != RTPROT_KERNEL)
    starts = ((other // BLOCK_SIZE - 1) * BLOCK_SIZE for other in others if other >= RESERVED_BELOW)
    return min([DEFAULT_START, *starts])


def replace_rules(
    netlink: Rtnetlink,
    is_own: Callable[[Rule], bool],
    rules: Iterable[Rule],
    family: int = socket.AF_INET,
) -> None:
    """Replace the caller's rules without a gap. Priorities in `rules` are relative to the block.

    Raises OSError.
    """
    installed = netlink.rules(family)
    start, own = block_start(installed), set(filter(is_own, installed))
    wanted = {
        rule._replace(
            priority=start + rule.priority,
            goto=rule.goto and start + rule.goto,
            protocol=RTPROT_KERNEL,
        )
        for rule in rules
    }
    for rule in sorted(wanted - own, reverse=True):
        netlink.add_rule(rule, family)
    for rule in sorted(own - wanted):
        netlink.delete_rule(rule, family)
