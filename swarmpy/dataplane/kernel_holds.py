"""Removes the kernel's rules for held connections, on a node whose agent cannot do so."""

from swarmpy.dataplane.nftables import firewall
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.skeleton import TABLE
from swarmpy.dataplane.nftables.syn_queue import remove_queue_rules


def end_kernel_holds(data_plane: str) -> None:
    """A waiting client is then refused when it repeats its SYN. Blocks. Raises Unavailable."""
    remove_queue_rules()
    if data_plane == "ipvs":
        from swarmpy.dataplane.ipvs.chains import CHAIN  # noqa: PLC0415  loads a large library

        firewall.delete_with_target("mangle", CHAIN, "DROP")
    else:
        sets = ("held_ports", "held_addresses", "held_targets")
        Libnftables().run("".join(f"flush set {TABLE} {name}\n" for name in sets))
