"""A node's local settings, their validation, and their storage in `node.json`."""

import ipaddress
import json
import os
import re
import shlex
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, fields, replace
from pathlib import Path
from typing import Any

from swarmpy.client.transport.targets import API_PORT, default_socket
from swarmpy.core.cluster.capabilities import require_known
from swarmpy.core.cluster.free_disk import DEFAULT_MIN_FREE, MinFreeDisk
from swarmpy.core.cluster.memory import MIB
from swarmpy.core.dns.zone import DOMAIN
from swarmpy.core.network import reserved_ports
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.core.validation.errors import NAME
from swarmpy.core.validation.task import GENERIC_MAX
from swarmpy.errors import InvalidInput, StorageCorrupt, WrongState
from swarmpy.interfaces import Disk
from swarmpy.rpc.address import SOCKET_PATH_MAX_BYTES, join_address, source_address
from swarmpy.runtime.engine_address import engine_address

CLUSTER_PORT = 2377
"""Raft and the join protocol, over TLS."""
GOSSIP_PORT = 7947
"""UDP and TCP between all nodes. Docker Swarm uses 7946."""
TRANSFER_PORT = reserved_ports.TRANSFER_PORT
DOCKER_PORT = 2374
"""The engine itself may use 2375 and 2376."""
DEFAULT_ROUTE_HOSTS = ("192.0.2.1", "2001:db8::1")
"""Documentation addresses (RFC 5737, RFC 3849), which only a default route covers."""
DOMAIN_NAME = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
                         r"(\.[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?)*")  # fmt: skip
DOMAIN_MAX = 128
"""The maximum length, which leaves room for service and task names in front of the domain."""
MIN_FREE_MAX_RATIO = 0.8
"""Disk pressure ends at a margin above the threshold, which must still fit on the disk."""
STATE_FORMAT = 3
"""The newest format of a state directory that this version can open.

A version that converts the state so that its predecessor cannot open it raises this number, and
first writes it to `node.json` as `state_format`. Formats 1 and 2 have no such key.
Format 3 adds the key `capabilities`; see `record_capabilities`.
"""
REQUIREMENT_KEYS = ("state_format", "capabilities")
"""The keys of `node.json` that are not settings."""
REQUIRED_PORTS = ("cluster_port", "api_port", "gossip_port")
OPTIONAL_PORTS = (
    "http_port",
    "https_port",
    "metrics_port",
    "metrics_tls_port",
    "kubernetes_port",
    "docker_port",
    "transfer_port",
)
RUNTIMES = ("auto", "docker", "process")
DATA_PLANES = ("auto", "nftables", "ipvs", "mesh")
IPVS_SCHEDULERS = ("wrr", "rr", "wlc", "lc", "sh", "mh")
"""Round robin and least connections, each with and without weights; source and Maglev hashing."""


def default_state_dir() -> Path:
    """Return /var/lib/swarmpy for root, and a per-user directory otherwise."""
    if os.geteuid() == 0:
        return Path("/var/lib/swarmpy")
    return default_socket(os.environ, root=False).parent


def socket_path_of(state_dir: Path) -> Path:
    """Return the path of the local socket of the node in `state_dir`."""
    if state_dir == default_state_dir():
        return default_socket(os.environ, root=os.geteuid() == 0)
    return state_dir / "swarmpy.sock"


def default_address() -> str:
    """Return the address that the IPv4 default route uses, or else the IPv6 one."""
    return source_address(*DEFAULT_ROUTE_HOSTS) or "127.0.0.1"


def listen_address_for(advertised: str, listen: str) -> str:
    """Return `listen`, but replace the IPv4 wildcard if other nodes connect over IPv6."""
    return "::" if ":" in advertised and listen == "0.0.0.0" else listen  # noqa: S104


@dataclass(frozen=True, slots=True)
class Settings:
    """One node's settings. Cluster-wide settings are in the Cluster object.

    The field names are the keys of `node.json` and of the configuration file, and must not change.
    A new field that the file must not change needs an entry in config.py.
    """

    state_dir: Path
    advertise_address: str
    """The IP address at which other nodes reach this node."""
    listen_address: str = "0.0.0.0"  # noqa: S104  all listeners require a certificate
    cluster_port: int = CLUSTER_PORT
    api_port: int = API_PORT
    gossip_port: int = GOSSIP_PORT
    runtime: str = "auto"
    """With "auto", the node uses the Docker Engine and does not start without one."""
    docker_host: str | None = None
    data_address: str = ""
    """The address for overlay network traffic. Defaults to `advertise_address`."""
    published_address: str = ""
    """The address for published ports and HTTP ingress. Defaults to `listen_address`."""
    data_plane: str = "auto"
    """The data plane for service traffic. See roles/data_plane.py for what "auto" selects."""
    ipvs_scheduler: str = "wrr"
    """The load-balancing algorithm of the IPVS data plane."""
    http_port: int = 80
    """The HTTP ingress port, opened once there are routes; 0 disables it."""
    https_port: int = 443
    proxy_protocol_from: list[str] = field(default_factory=list)
    """The address ranges of load balancers that use the PROXY protocol on these two ports."""
    metrics_port: int = 0
    """The Prometheus metrics port on 127.0.0.1; 0 disables it."""
    metrics_tls_port: int = 0
    """The port for Prometheus on other hosts, with TLS and RBAC; 0 disables it."""
    kubernetes_port: int = 6443
    """The Kubernetes API port of a manager; 0 disables it."""
    docker_port: int = DOCKER_PORT
    """The Docker API's TLS port on a manager; 0 disables it."""
    transfer_port: int = TRANSFER_PORT
    """The port for images and volumes from other nodes; with 0 they pass through the leader."""
    hostname: str = ""
    """The node's name. Defaults to the hostname of the host."""
    generic_resources: dict[str, int] = field(default_factory=dict)
    """Resources that the engine does not report, such as {"gpu": 2}. Tasks can reserve them."""
    system_reserved_memory_bytes: int | None = 0
    """The memory that tasks cannot reserve; None derives it from the host's size.

    The default applies to nodes that are older than this setting.
    """
    min_free_disk: str = "auto"
    """A size or a percentage. With less free space, the node gets no new tasks."""
    cluster_domain: str = DOMAIN
    """The DNS suffix of service names. It must be the same on all nodes."""
    socket_path: Path = Path("/run/swarmpy/swarmpy.sock")
    """`socket_path_of(state_dir)`, unless the user has overridden it."""
    local_addresses: list[str] | None = None
    """Which of the addresses above were seen on this host; None if that was never recorded."""
    address_change_pending: bool = False
    """The advertised address has changed since the agent last ran."""
    overridden: dict[str, Any] = field(default_factory=dict)
    """The values from `init` or `join` of the settings that the configuration file has replaced."""
    private_address: str = ""
    """The host's own address if the advertised one is behind 1:1 NAT. The daemon records it."""
    detected_interface: str = ""
    """Where the advertised address was detected; empty if it was given, or that is unknown."""
    underlay_mtu_bytes: int = 0
    """The MTU of the interface that last had the data address; 0 if that is unknown."""

    @property
    def bind_address(self) -> str:
        """The address on this host that traffic to the advertised address arrives at."""
        return self.private_address or self.advertise_address

    @property
    def data_bind_address(self) -> str:
        """The same for the data address."""
        is_separate = self.data_address not in {"", self.advertise_address}
        return self.data_address if is_separate else self.bind_address

    @property
    def published_on(self) -> str:
        """The address for published ports and HTTP ingress, or "" for all addresses."""
        address = ipaddress.ip_address(self.published_address or self.listen_address)
        return "" if address.is_unspecified else str(address)

    @property
    def docker_socket_path(self) -> Path:
        """The socket of the Docker API."""
        return self.socket_path.with_name("docker.sock")

    @property
    def engine_host(self) -> str:
        """The engine's URL. With a custom `socket_path`, the socket beside it may be the engine."""
        is_default = self.socket_path == socket_path_of(self.state_dir)
        return engine_address(self.docker_host, self.docker_socket_path if is_default else None)

    @property
    def raft_dir(self) -> Path:
        """The directory of a manager's Raft log."""
        return self.state_dir / "raft"

    @property
    def metric_history_dir(self) -> Path:
        return self.state_dir / "metric-history"

    @property
    def damaged_raft_dir(self) -> Path:
        """Where a restore from the local backup leaves the log that it has replaced."""
        return self.state_dir / "raft.damaged"

    @property
    def raft_address(self) -> str:
        return join_address(self.advertise_address, self.cluster_port)

    @property
    def api_address(self) -> str:
        return join_address(self.advertise_address, self.api_port)

    @property
    def kubernetes_address(self) -> str:
        """Empty if the Kubernetes API is disabled."""
        port = self.kubernetes_port
        return join_address(self.advertise_address, port) if port else ""

    @property
    def docker_address(self) -> str:
        """Empty if the Docker API's TLS port is disabled."""
        return join_address(self.advertise_address, self.docker_port) if self.docker_port else ""

    @property
    def metrics_address(self) -> str:
        """Empty if the TLS metrics port is disabled."""
        port = self.metrics_tls_port
        return join_address(self.advertise_address, port) if port else ""

    @property
    def gossip_address(self) -> str:
        return join_address(self.advertise_address, self.gossip_port)

    @property
    def tcp_ports(self) -> tuple[int, ...]:
        """The TCP ports without which a manager cannot work."""
        return self.cluster_port, self.api_port, self.gossip_port

    def disk_threshold(self) -> MinFreeDisk:
        """Parse `min_free_disk`. Raises InvalidInput."""
        if (text := self.min_free_disk) == "auto":
            return DEFAULT_MIN_FREE
        from swarmpy.manifest import units  # noqa: PLC0415  most nodes use the default

        ratio, size = units.ratio(text), units.size_bytes(text)
        if text.endswith("%") and ratio is not None and ratio <= MIN_FREE_MAX_RATIO:
            return MinFreeDisk(ratio)
        if size is not None and (size >= MIB or ratio == 0):
            return MinFreeDisk(min_bytes=size)
        raise InvalidInput(
            f"invalid min_free_disk {text!r}: expected auto, 0, a size of at least 1m, or a "
            f"percentage up to {MIN_FREE_MAX_RATIO:.0%}",
            remedy="for example 10g or 5%",
        )

    def is_shadowed(self, name: str) -> bool:
        """Return whether another port setting has this one's number, which a default may have."""
        ports = [getattr(self, other) for other in (*REQUIRED_PORTS, *OPTIONAL_PORTS)]
        return ports.count(getattr(self, name)) > 1

    def checked(self) -> Settings:
        """Validate the settings and return them with absolute paths.

        Raises:
            InvalidInput: a setting is invalid.
        """
        _check_address("advertise_address", self.advertise_address)
        _check_address("listen_address", self.listen_address)
        for name in ("data_address", "published_address"):
            if getattr(self, name):
                _check_address(name, getattr(self, name))
        _check_ports(self)
        for name, known in (
            ("runtime", RUNTIMES),
            ("data_plane", DATA_PLANES),
            ("ipvs_scheduler", IPVS_SCHEDULERS),
        ):
            if (value := getattr(self, name)) not in known:
                raise InvalidInput(f"invalid {name} {value!r}: expected one of {', '.join(known)}")
        AddressRanges(self.proxy_protocol_from)  # raises for an invalid range
        _check_generic(self.generic_resources)
        _check_reserve(self.system_reserved_memory_bytes)
        self.disk_threshold()
        _check_domain(self.cluster_domain)
        socket_path = self.socket_path.absolute()
        if len(os.fsencode(socket_path)) > SOCKET_PATH_MAX_BYTES:
            raise InvalidInput(
                f"socket_path {socket_path}: expected at most {SOCKET_PATH_MAX_BYTES} bytes, "
                "the limit for a Unix socket path",
                remedy="use a shorter --state-dir, or another --socket",
            )
        return replace(self, state_dir=self.state_dir.absolute(), socket_path=socket_path)


def _check_ports(settings: Settings) -> None:
    used: dict[int, str] = {}
    for name in (*REQUIRED_PORTS, *OPTIONAL_PORTS):
        port: int = getattr(settings, name)
        minimum = 1 if name in REQUIRED_PORTS else 0
        if not minimum <= port <= 65535:
            raise InvalidInput(f"invalid {name} {port}: expected a number from {minimum} to 65535")
        if (name, port) in {("docker_port", DOCKER_PORT), ("transfer_port", TRANSFER_PORT)}:
            continue  # nodes from before this setting may use its default for something else
        if port and port in used:
            raise InvalidInput(
                f"{used[port]} and {name} are both {port}", remedy="use a different port for each"
            )
        used[port] = name


def _check_address(name: str, text: str) -> None:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        raise InvalidInput(
            f"invalid {name} {text!r}: expected an IP address", remedy="for example 192.168.1.10"
        ) from None
    if name in {"advertise_address", "data_address"} and address.is_unspecified:
        raise InvalidInput(
            f"{name} {text}: other nodes cannot reach this address",
            remedy="use the address at which other nodes reach this host",
        )


def _check_domain(domain: str) -> None:
    if not DOMAIN_NAME.fullmatch(domain) or len(domain) > DOMAIN_MAX:
        raise InvalidInput(
            f"invalid cluster_domain {domain!r}: expected labels of letters, digits and '-', "
            "separated by dots",
            remedy="for example cluster.local",
        )


def _check_reserve(size_bytes: int | None) -> None:
    if size_bytes and size_bytes < MIB:
        raise InvalidInput(
            f"invalid system_reserved_memory_bytes {size_bytes}: expected 0 or at least 1m",
            remedy="give a unit, for example 512m",
        )


def _check_generic(resources: dict[str, int]) -> None:
    for kind, count in resources.items():
        if not NAME.fullmatch(kind) or not 1 <= count <= GENERIC_MAX:
            raise InvalidInput(
                f"invalid generic resource {kind!r}={count}: "
                f"expected a name and a count from 1 to {GENERIC_MAX}",
                remedy="for example gpu=2",
            )


def settings_file(state_dir: Path) -> Path:
    return state_dir / "node.json"


def local_backup_file(state_dir: Path) -> Path:
    return state_dir / "state-backup"


def command_for(state_dir: Path, *arguments: str) -> str:
    """Return a command line for the node in `state_dir`, to be shown in a remedy."""
    flag = () if state_dir == default_state_dir() else ("--state-dir", str(state_dir))
    return shlex.join(("swarmpy", *arguments, *flag))


def is_member(state_dir: Path) -> bool:
    """Return whether this directory contains a node."""
    return settings_file(state_dir).exists()


def save(settings: Settings, disk: Disk) -> None:
    path = settings_file(settings.state_dir)
    stored = {}
    with suppress(FileNotFoundError):
        stored = json.loads(disk.read(path))
    kept = {key: stored[key] for key in REQUIREMENT_KEYS if key in stored}
    _write(path, disk, asdict(settings) | kept)


def record_capabilities(state_dir: Path, disk: Disk, required: Iterable[str]) -> None:
    """Record what a manager's copy of the store uses, so that no version without it starts."""
    path, names = settings_file(state_dir), sorted(set(required))
    stored = json.loads(disk.read(path))
    if names != stored.get("capabilities", []):
        values = {key: value for key, value in stored.items() if key not in REQUIREMENT_KEYS}
        requirements = {"state_format": STATE_FORMAT, "capabilities": names} if names else {}
        _write(path, disk, values | requirements)


def _write(path: Path, disk: Disk, values: Mapping[str, object]) -> None:
    disk.replace(path, json.dumps(values, default=str, indent=2, sort_keys=True).encode() + b"\n")


def load(state_dir: Path, disk: Disk) -> Settings:
    """Load the settings that `save` wrote.

    Raises:
        WrongState: the directory contains no node, or a newer version has converted it.
        StorageCorrupt: the file is damaged.
    """
    path = settings_file(state_dir)
    try:
        raw = json.loads(disk.read(path))
        if raw.get("state_format", STATE_FORMAT) > STATE_FORMAT:
            raise WrongState(
                f"a newer SwarmPy has converted {state_dir} to format {raw['state_format']}, "
                f"and this version reads formats up to {STATE_FORMAT}",
                remedy="use the newer version; see docs/operations/upgrades.md",
            )
        require_known(raw.get("capabilities", ()), f"the swarm's state in {state_dir}")
        known = {field.name for field in fields(Settings)}
        values = {name: value for name, value in raw.items() if name in known}
        for name in ("state_dir", "socket_path"):
            values[name] = Path(values[name])
        return Settings(**values).checked()
    except FileNotFoundError:
        raise WrongState(
            f"no node found in {state_dir}", remedy="swarmpy init, or swarmpy join"
        ) from None
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise StorageCorrupt(f"{path}: {error}", remedy="restore it from a backup") from error
