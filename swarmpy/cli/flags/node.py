"""Flags that configure the local node, shared by `init`, `join` and `restore`."""

import os
import re
import socket
import struct
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

import typer

from swarmpy.cli.flags.parse import counts, duration_s
from swarmpy.cli.output.prompts import prompt_new_passphrase
from swarmpy.client.transport.targets import API_PORT
from swarmpy.core.dns.zone import DOMAIN
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.settings import (
    CLUSTER_PORT,
    GOSSIP_PORT,
    Settings,
    default_address,
    default_state_dir,
    listen_address_for,
    socket_path_of,
)
from swarmpy.errors import InvalidInput
from swarmpy.manifest.units import size_bytes
from swarmpy.security.node_key import read_passphrase_file

ALL_ADDRESSES = "0.0.0.0"  # noqa: S104  # every listener requires a certificate
SIOCGIFADDR = 0x8915

StateDirOption = Annotated[
    Path | None, typer.Option(help="State directory of the node.", show_default=False)
]
ReadyTimeoutOption = Annotated[
    float | None,
    typer.Option(
        parser=duration_s,
        metavar="DURATION",
        help="Maximum time to wait for the node to become ready. If set, the exit code "
        "is 0 only when the node is ready. Default: 30s.",
        show_default=False,
    ),
]


@dataclass(frozen=True, slots=True)
class NodeFlags:
    """Node settings. Omitted values are detected or take their defaults."""

    advertise_addr: Annotated[
        str,
        typer.Option(
            help="Address or interface advertised to other nodes, with an optional :PORT. "
            "Default: the address towards the manager, or of the default route.",
            show_default=False,
        ),
    ] = ""
    listen_addr: Annotated[
        str,
        typer.Option(
            help="Address or interface on which all of the node's ports listen. "
            "An optional :PORT sets the cluster port."
        ),
    ] = ALL_ADDRESSES
    data_path_addr: Annotated[
        str,
        typer.Option(
            "--data-path-addr",
            "--data-addr",
            help="Address for overlay network traffic. Default: the advertised address.",
        ),
    ] = ""
    cluster_port: Annotated[
        int, typer.Option(help="Port for traffic between managers and for joining.")
    ] = CLUSTER_PORT
    api_port: Annotated[int, typer.Option(help="API port for agents and clients.")] = API_PORT
    gossip_port: Annotated[
        int, typer.Option(help="Gossip port between all nodes (UDP and TCP).")
    ] = GOSSIP_PORT
    runtime: Annotated[
        str, typer.Option(metavar="docker|process|auto", help="Container runtime.")
    ] = "auto"
    state_dir: StateDirOption = None
    published_addr: Annotated[
        str,
        typer.Option(help="Address for published ports and HTTP ingress. Default: --listen-addr."),
    ] = ""
    data_plane: Annotated[
        str,
        typer.Option(
            metavar="nftables|ipvs|mesh|auto",
            help="Data plane for service traffic: nftables or ipvs in the kernel, or mesh, "
            "a userspace proxy.",
        ),
    ] = "auto"
    ipvs_scheduler: Annotated[
        str,
        typer.Option(
            metavar="wrr|rr|wlc|lc|sh|mh",
            help="IPVS scheduler: round robin (wrr, rr), least connections (wlc, lc) or a "
            "hash of the client address (sh, mh). rr and lc ignore weights.",
        ),
    ] = "wrr"
    http_port: Annotated[
        int, typer.Option(help="HTTP ingress port; 0 disables it on this node.")
    ] = 80
    https_port: Annotated[
        int, typer.Option(help="HTTPS ingress port; 0 disables it on this node.")
    ] = 443
    proxy_protocol_from: Annotated[
        list[str],
        typer.Option(
            metavar="CIDR",
            help="Accept the PROXY protocol on the ingress ports from load balancers in "
            "this range. Can be repeated.",
        ),
    ] = field(default_factory=list)
    metrics_port: Annotated[
        int, typer.Option(help="Prometheus metrics port, on 127.0.0.1 only; 0 disables it.")
    ] = 0
    metrics_tls_port: Annotated[
        int,
        typer.Option(
            help="Prometheus metrics port for other hosts, with TLS and RBAC; 0 disables it."
        ),
    ] = 0
    kubernetes_port: Annotated[
        int, typer.Option(help="Kubernetes API port on a manager; 0 disables it.")
    ] = 6443
    docker_port: Annotated[
        int, typer.Option(help="Docker API port (TLS) on a manager; 0 disables it.")
    ] = 2374
    transfer_port: Annotated[
        int,
        typer.Option(help="Port for image and volume transfers; 0 disables it."),
    ] = 7950
    hostname: Annotated[str, typer.Option(help="Hostname of the node.")] = ""
    generic_resource: Annotated[
        list[str],
        typer.Option(
            metavar="KIND=NUMBER",
            help="Advertise a generic resource that tasks can reserve (e.g. gpu=2). Can be "
            "repeated.",
        ),
    ] = field(default_factory=list)
    system_reserved_memory: Annotated[
        str,
        typer.Option(
            metavar="SIZE|auto",
            help="Memory that tasks cannot reserve; auto is 10% (256m to 1g, at most a quarter).",
        ),
    ] = "auto"
    min_free_disk: Annotated[
        str,
        typer.Option(
            metavar="SIZE|PERCENT|auto",
            help="Free disk space below which the node gets no new tasks; auto is 10% (1g to 5g).",
        ),
    ] = "auto"
    cluster_domain: Annotated[
        str,
        typer.Option(help="DNS domain of the swarm's services; must be the same on every node."),
    ] = DOMAIN
    socket: Annotated[
        Path | None,
        typer.Option(help="Path of the Unix socket for local clients.", show_default=False),
    ] = None
    key_source: Annotated[
        str,
        typer.Option(
            metavar="auto|systemd|keyring|file[:PATH]|passphrase",
            help="Source of the key that encrypts the node's files; see "
            "docs/operations/encryption.md.",
        ),
    ] = "auto"
    key_beside_data: Annotated[
        bool,
        typer.Option("--key-beside-data", help="Allow the key file to be in the state directory."),
    ] = False
    foreground: Annotated[
        bool,
        typer.Option("--foreground", help="Run the node in the foreground instead of as a daemon."),
    ] = False

    def settings(self, detected_address: str = "") -> Settings:
        """Return the node's settings. Raises InvalidInput."""
        state_dir = self.state_dir or default_state_dir()
        advertised, advertised_port = split_node_address(self.advertise_addr)
        advertised = advertised or detected_address or default_address()
        listen, listen_port = split_node_address(self.listen_addr)
        explicit_port = None if self.cluster_port == CLUSTER_PORT else self.cluster_port
        ports = {port for port in (advertised_port, listen_port, explicit_port) if port is not None}
        if len(ports) > 1:
            raise InvalidInput(
                "--advertise-addr, --listen-addr and --cluster-port name different ports",
                remedy="a node advertises the port that it listens on; give the port once",
            )
        return Settings(
            state_dir=state_dir,
            advertise_address=advertised,
            listen_address=listen_address_for(advertised, listen or ALL_ADDRESSES),
            data_address=_interface_address(self.data_path_addr),
            cluster_port=min(ports, default=CLUSTER_PORT),
            api_port=self.api_port,
            gossip_port=self.gossip_port,
            runtime=self.runtime,
            published_address=self.published_addr,
            data_plane=self.data_plane,
            ipvs_scheduler=self.ipvs_scheduler,
            http_port=self.http_port,
            https_port=self.https_port,
            proxy_protocol_from=self.proxy_protocol_from,
            metrics_port=self.metrics_port,
            metrics_tls_port=self.metrics_tls_port,
            kubernetes_port=self.kubernetes_port,
            docker_port=self.docker_port,
            transfer_port=self.transfer_port,
            hostname=self.hostname,
            generic_resources=counts(self.generic_resource),
            system_reserved_memory_bytes=_reserve_bytes(self.system_reserved_memory),
            min_free_disk=self.min_free_disk,
            cluster_domain=self.cluster_domain,
            docker_host=os.environ.get("DOCKER_HOST"),
            socket_path=self.socket or socket_path_of(state_dir),
        ).checked()

    def key_options(self) -> KeyOptions:
        """Return the requested key source, prompting for a passphrase if it needs one."""
        passphrase = ""
        if self.key_source == "passphrase" and read_passphrase_file() is None:
            passphrase = prompt_new_passphrase("node passphrase")
        return KeyOptions(self.key_source, self.key_beside_data, passphrase)


def _reserve_bytes(text: str) -> int | None:
    if (size := size_bytes(text)) is None and text != "auto":
        raise InvalidInput(
            f"invalid --system-reserved-memory {text!r}: expected a size or auto",
            remedy="for example 512m",
        )
    return size


def split_node_address(text: str) -> tuple[str, int | None]:
    """Parse Docker's `ADDRESS|INTERFACE[:PORT]` into an address and a port. Raises InvalidInput."""
    match = re.fullmatch(r"(\[.*\]|[^:]*):([0-9]{1,5})", text)
    if match is None:
        return _interface_address(text), None
    return _interface_address(match[1].strip("[]")), int(match[2])


def _interface_address(text: str) -> str:
    """Return the IPv4 address of the interface named `text`, or `text` if there is none."""
    if not text[:1].isalpha() or text not in (name for _, name in socket.if_nameindex()):
        return text
    import fcntl  # noqa: PLC0415  status and backup import this module on any system

    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            request = fcntl.ioctl(probe, SIOCGIFADDR, struct.pack("40s", os.fsencode(text)))
    except OSError:
        raise InvalidInput(
            f"interface {text} has no IPv4 address", remedy="give an IP address instead"
        ) from None
    return socket.inet_ntoa(request[20:24])


def settings_of(state_dir: Path | None) -> Settings:
    """Return default settings for `state_dir`, or for the default state directory."""
    return NodeFlags(state_dir=state_dir).settings()
