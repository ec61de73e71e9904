"""Says how to free a port that a service needs, depending on what holds it."""

from typing import Final

from swarmpy.core.network import reserved_ports as reserved
from swarmpy.pb.objects_pb2 import ClosedPort

OTHER_PORT: Final = "publish another port"
RESOLVED_REMEDY: Final = (
    "on that host, set DNSStubListener=no in /etc/systemd/resolved.conf, link /etc/resolv.conf "
    "to /run/systemd/resolve/resolv.conf and run systemctl restart systemd-resolved; or publish "
    "the port on one address, as in HOST_ADDRESS:53:53"
)
REDIRECT_REMEDY: Final = (
    f"a node leaves port 53 free if it runs as root, nftables is installed and port "
    f"{reserved.DNS_SERVER_PORT} is free; correct that on that host, then run swarmpy stop and "
    "swarmpy start there"
)
_SETTINGS: Final = {
    reserved.RAFT: "cluster_port",
    reserved.CONTROL_API: "api_port",
    reserved.KUBERNETES_API: "kubernetes_port",
    reserved.DOCKER_API: "docker_port",
    reserved.GOSSIP: "gossip_port",
    reserved.TRANSFERS: "transfer_port",
    reserved.METRICS: "metrics_port or metrics_tls_port",
}
_PURPOSES: Final = (*_SETTINGS, reserved.DASHBOARD, reserved.OVERLAYS)


def reserved_reason(purpose: str) -> str:
    """Return why a published port is closed on a node that has its own listener there."""
    return f"reserved for {purpose}"


def how_to_move(purpose: str) -> str:
    """Return how to move one of a node's own listeners, or "" if its port is fixed."""
    if purpose == reserved.DASHBOARD:
        return "move the dashboard with swarmpy dashboard enable --port"
    return _change(_SETTINGS[purpose]) if purpose in _SETTINGS else ""


def reserved_remedy(purpose: str) -> str:
    """Return what to do if a service needs the port of one of a node's own listeners."""
    move = how_to_move(purpose)
    return f"{OTHER_PORT}, or {move}" if move else OTHER_PORT


def published_port_remedy(closed: ClosedPort) -> str:
    """Return what to do about a published port that a node cannot open."""
    conflict = closed.conflict
    is_dns = closed.port == reserved.DNS_PORT
    if conflict in _PURPOSES:
        return reserved_remedy(conflict)
    if conflict == reserved.INGRESS_CONFLICT:
        return f"{OTHER_PORT}, or {_change('http_port or https_port')}"
    if conflict == reserved.RESOLVED and is_dns:
        return RESOLVED_REMEDY
    if conflict == reserved.SWARMPY:
        return REDIRECT_REMEDY if is_dns else OTHER_PORT
    return f"free the port on that host, or {OTHER_PORT}"


def _change(setting: str) -> str:
    return f"change {setting} in the node's config.yaml and run swarmpy restart there"
