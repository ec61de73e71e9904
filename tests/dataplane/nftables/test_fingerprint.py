"""Every change to a table changes its fingerprint, and nothing else does."""

from contextlib import closing

import pytest

from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.fingerprint import fingerprint
from tests.dataplane.namespaces import NetnsHost, require_namespaces

pytestmark = pytest.mark.system

MANY = ", ".join(f"{port} : 1" for port in range(1, 5000))
CHANGES = (
    "add table TABLE",
    "add chain TABLE entry { type filter hook input priority 0; }",
    "add chain TABLE entry { policy drop; }",
    "add rule TABLE entry tcp dport { 1, 2 } accept",
    "add map TABLE ports { type inet_service : mark; }",
    f"add element TABLE ports {{ {MANY} }}",
    "delete element TABLE ports { 77 }",
    "add element TABLE ports { 77 : 2 }",
    "flush chain TABLE entry",
    "add table TABLE { flags dormant; }",
)


def test_the_fingerprint_changes_only_with_its_own_table() -> None:
    require_namespaces()
    host = NetnsHost("tables")
    try:
        with closing(host.inside(lambda: Netlink(NETFILTER))) as netfilter:
            seen = [0]
            for change in CHANGES:
                for other in ("ip theirs", "inet ours"):
                    host.run("nft", change.replace("TABLE", other))
                assert fingerprint(netfilter, "ip ours") == seen[-1]
                host.run("nft", change.replace("TABLE", "ip ours"))
                seen.append(fingerprint(netfilter, "ip ours"))
            assert len(set(seen)) == len(seen)
    finally:
        host.remove()
