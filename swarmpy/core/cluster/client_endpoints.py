"""Lists the addresses at which clients can reach the managers."""

from collections.abc import Iterable

from swarmpy.pb.objects_pb2 import ManagerStatus, Node


def client_endpoints(nodes: Iterable[Node]) -> list[ManagerStatus]:
    """Return each manager's ports at its public address, if any, and then as advertised.

    The two kinds alternate, so a client that can reach only one of them times out at most once.
    """
    found = []
    for node in nodes:
        if node.HasField("manager"):
            public = at_host(node.manager, node.spec.public_address)
            found += [public] if public == node.manager else [public, node.manager]
    return found


def at_host(manager: ManagerStatus, host: str) -> ManagerStatus:
    """Return a manager's ports at another IP address or DNS name; unchanged for ""."""

    def moved(address: str) -> str:
        name = f"[{host}]" if ":" in host else host
        return f"{name}:{address.rpartition(':')[2]}" if address and host else address

    return ManagerStatus(
        raft_address=moved(manager.raft_address),
        api_address=moved(manager.api_address),
        kubernetes_address=moved(manager.kubernetes_address),
        docker_address=moved(manager.docker_address),
    )
