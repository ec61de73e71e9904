"""Maintains one Docker bridge network for each swarm network that local tasks use.

Nodes that share an engine also share its networks, so a network is removed only when no container,
running or not, is attached to it.

The exception is a network whose subnet is needed for a new one. Managers reuse a subnet when all
its tasks have ended or their node is down, but the containers of those tasks can still be stopping,
and exited ones are kept for their logs. The former are waited for, the latter ignored.

Containers use the node's DNS server on each network gateway where it is listening.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from pathlib import Path

import structlog
from docker import APIClient
from docker.errors import APIError, NotFound
from docker.utils import version_gte

from swarmpy.core.allocator.subnets import overlap
from swarmpy.core.dns.zone import SEARCH_DOMAIN
from swarmpy.core.model.kubernetes.pod_identity import DNS_LABEL
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.network.overlay import ENGINE_BRIDGE, gateway_of
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Bridge, Clock, Dependencies, NameServer
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, ContainerPlan, Json
from swarmpy.runtime.docker.listing import confirmed
from swarmpy.runtime.docker.network_config import (
    BRIDGE_OPTION,
    NETWORK_LABEL,
    PREFIX,
    is_host,
    network_body,
    network_name,
)

ENGINE_DNS = "127.0.0.11"
HOST_NAME_MAX = 64
"""The kernel's limit."""


async def dns_gateways(
    server: NameServer | None, networks: Mapping[str, Network]
) -> dict[str, str]:
    """Return the gateways on which the DNS server listens, by the engine's network name."""
    served = {}
    for network in networks.values():
        if server is not None and network.subnet:
            gateway = gateway_of(network)
            if not await server.serve(network.id, gateway):
                served[network_name(network.id)] = gateway
    return served


def with_dns_servers(
    plan: ContainerPlan, task: Task, served: Mapping[str, str], host_search: Sequence[str] = ()
) -> ContainerPlan:
    """Return the plan with the gateways in `served` as the container's DNS servers.

    Service aliases are removed on those networks, because the engine's DNS would resolve them to
    local tasks only. The task's own names are kept, so that they resolve while the daemon is down.
    A pod's search list replaces the engine's default, so it includes the node's, `host_search`.
    """
    first: Json = plan.body.get("NetworkingConfig", {}).get("EndpointsConfig", {})
    servers = [served[name] for name in (*first, *plan.extra_networks) if name in served]
    if not servers:
        return plan
    own = list(dict.fromkeys((task.name, task.hostname))) if task.name else []
    servers += plan.body["HostConfig"].get("Dns", [])
    host = {**plan.body["HostConfig"], "Dns": servers}
    if follows_kubernetes_rules(task.spec):
        host["DnsSearch"] = [
            *dict.fromkeys((SEARCH_DOMAIN, *host_search, *host.get("DnsSearch", ())))
        ]
        if not any(option.startswith("ndots:") for option in host.get("DnsOptions", ())):
            host["DnsOptions"] = [*host.get("DnsOptions", ()), "ndots:1"]
    return replace(
        plan,
        body={
            **plan.body,
            "HostConfig": host,
            "NetworkingConfig": {"EndpointsConfig": _with_aliases(first, served, own)},
        },
        extra_networks=_with_aliases(plan.extra_networks, served, own),
    )


def with_subdomain(plan: ContainerPlan, task: Task, cluster_domain: str) -> ContainerPlan:
    """Return the plan of a pod's sandbox with its domain, which the engine adds to /etc/hosts.

    Raises:
        TaskRefused: the fully qualified name is to be the hostname, and is too long for that.
    """
    hostname, pod = plan.body.get("Hostname", ""), task.pod
    if not pod.subdomain or not DNS_LABEL.fullmatch(hostname):
        return plan
    domain = f"{pod.subdomain}.{pod.namespace}.svc.{cluster_domain.strip('.')}"
    if not task.spec.pod.hostname_is_fqdn:
        return replace(plan, body={**plan.body, "Domainname": domain})
    if len(name := f"{hostname}.{domain}") > HOST_NAME_MAX:
        raise TaskRefused(
            f"the hostname {name} is longer than {HOST_NAME_MAX} characters",
            remedy="shorten the pod's hostname or subdomain, or remove setHostnameAsFQDN",
        )
    return replace(plan, body={**plan.body, "Hostname": name})


def with_resolv_conf(plan: ContainerPlan, path: Path, *, is_strict: bool) -> ContainerPlan:
    """Write a resolv.conf that has the node's server before the engine's, and mount it.

    The engine answers reverse queries for its own containers with their container names. It stays
    first for a pod with further networks, where it may know containers that the swarm does not.
    A strict pod does not ask it, because it also resolves the hostnames of other namespaces' pods.
    """
    host = plan.body["HostConfig"]
    is_served = host.get("Dns") and host.get("DnsOptions")
    if not is_served or SEARCH_DOMAIN not in host.get("DnsSearch", ()) or plan.extra_networks:
        return plan
    if not path.exists():  # a running container may have changed it
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        fallback = "" if is_strict else f"nameserver {ENGINE_DNS}\n"
        path.write_text(
            f"nameserver {host['Dns'][0]}\n{fallback}"
            f"search {' '.join(host['DnsSearch'])}\noptions {' '.join(host['DnsOptions'])}\n"
        )
        path.chmod(0o644)
    mount = {"Type": "bind", "Source": str(path), "Target": "/etc/resolv.conf"}
    host = {**host, "Mounts": [*host["Mounts"], mount]}
    return replace(plan, body={**plan.body, "HostConfig": host})


def _host_search_list() -> list[str]:
    try:
        lines = Path("/etc/resolv.conf").read_text(errors="replace").splitlines()
    except OSError:
        return []
    lists = [words[1:] for words in map(str.split, lines) if words[:1] in (["search"], ["domain"])]
    return [domain for domain in lists[-1] if domain != "."] if lists else []


def _with_aliases(
    endpoints: Mapping[str, Json], served: Mapping[str, str], own: list[str]
) -> dict[str, Json]:
    return {
        name: {**endpoint, "Aliases": own} if name in served else endpoint
        for name, endpoint in endpoints.items()
    }


log = structlog.get_logger()

ATTEMPTS = 5
"""When no network of the swarm holds the subnet: another node may be creating the same one."""
ATTEMPTS_WHILE_USED = 75
"""For 15 s, when containers of another node hold the subnet."""
RETRY_S = 0.2
UNKNOWN = Bridge("", 0)


class _Subnet(Enum):
    """What an attempt to free a subnet found."""

    NOT_OURS = auto()
    FREED = auto()
    USED_BY_THIS_NODE = auto()
    USED_BY_OTHERS = auto()


class Networks:
    def __init__(
        self, engine: Engine, node_id: str, clock: Clock, dns_server: NameServer | None = None
    ) -> None:
        self._engine = engine
        self._node_id = node_id
        self._clock = clock
        self._dns_server = dns_server
        self._existing_ids: set[str] = set()
        """Ids of the networks that are known to exist."""
        self._requested: dict[str, tuple[Network, Bridge | None]] = {}
        """The networks that this node's tasks have requested, by the engine's network name."""
        self._requested_by: dict[str, set[str]] = {}
        """Task id -> the engine's names of its networks."""
        self._held: dict[str, set[str]] = {}
        """Task id -> the engine's names of the networks that it holds."""
        self._waiting: dict[str, str] = {}
        """Task id -> the subnet that it waits for, as a message."""

    def progress(self, task_id: str) -> str:
        """Return why a task waits for one of its networks, or ""."""
        return self._waiting.get(task_id, "")

    async def ensure(
        self, network: Network, bridge: Bridge | None = None, task_id: str = ""
    ) -> None:
        """Create the network unless it exists, on `bridge` or on a bridge that the engine creates.

        For a task that is being prepared, `task_id`, there is no time limit while this node's own
        containers hold the subnet: its agent is stopping them.

        Raises:
            TaskRefused: the engine rejects it, for example because the subnet is in use.
            EngineUnavailable: the engine does not respond.
        """
        if network.id in self._existing_ids or is_host(network):
            return
        self._requested[network_name(network.id)] = network, bridge
        action = f"create network {network.spec.name}"
        subnets = " or ".join(_subnets_of(network))
        free = partial(_free_subnets, wanted=network, bridge=bridge, node_id=self._node_id)
        found: Counter[_Subnet] = Counter()
        while not await self._engine.change(
            action, lambda client: _try_create(client, network, bridge)
        ):
            contested = found.total() - (found[_Subnet.USED_BY_THIS_NODE] if task_id else 0)
            if found[_Subnet.NOT_OURS] >= ATTEMPTS or contested >= ATTEMPTS_WHILE_USED:
                raise TaskRefused(
                    f"could not {action}: another Docker network uses {subnets}",
                    remedy="remove it on that host (see `docker network ls`), "
                    "or choose another subnet",
                )
            await self._clock.sleep(RETRY_S)
            outcome = await self._engine.call(action, free)
            found[outcome] += 1
            if outcome is _Subnet.FREED:
                self.invalidate()
            elif task_id and outcome is not _Subnet.NOT_OURS:
                self._waiting[task_id] = (
                    f"waiting for the previous network on {subnets} to be unused"
                )
        self._existing_ids.add(network.id)

    async def ensure_all(self, task_id: str, dependencies: Dependencies) -> None:
        """Create all networks of a task."""
        self._requested_by[task_id] = {network_name(n.id) for n in dependencies.networks.values()}
        try:
            for network in dependencies.networks.values():
                await self.ensure(network, dependencies.bridges.get(network.id), task_id)
        finally:
            self._waiting.pop(task_id, None)

    async def with_dns(
        self, plan: ContainerPlan, task: Task, networks: Mapping[str, Network]
    ) -> ContainerPlan:
        """Return the plan with the node's DNS server configured. The networks must exist."""
        search = (
            await asyncio.to_thread(_host_search_list)
            if follows_kubernetes_rules(task.spec)
            else []
        )
        if self._dns_server is not None:
            plan = with_subdomain(plan, task, self._dns_server.domain)
        return with_dns_servers(plan, task, await dns_gateways(self._dns_server, networks), search)

    async def recreate_missing(self, names: Iterable[str]) -> bool:
        """Recreate those of the networks that are missing, and return whether any was.

        A node that shares the engine may remove a network just before it is used.
        """
        self.invalidate()
        wanted = [self._requested[name] for name in names if name in self._requested]
        action = "inspect networks"
        missing = [
            (network, bridge)
            for network, bridge in wanted
            if not await self._engine.call(action, partial(_exists, network=network))
        ]
        for network, bridge in missing:
            await self.ensure(network, bridge)
        return bool(missing)

    def invalidate(self) -> None:
        """Clear the cache of existing networks."""
        self._existing_ids.clear()

    def hold(self, task_id: str, network_ids: Iterable[str]) -> None:
        """Keep networks until a task is removed, although its container is not attached to them."""
        self._held[task_id] = {network_name(network_id) for network_id in network_ids}

    async def release(self, task_id: str, inspected: Iterable[Json | None]) -> None:
        """Remove the overlay networks of a removed task, unless another container is attached.

        The overlay driver can then remove their bridges.
        """
        names = self._held.pop(task_id, set()) | {
            name for item in inspected if item for name in item["NetworkSettings"]["Networks"]
        }
        for name in names.difference(*self._held.values()):
            _, bridge = self._requested.get(name, (None, UNKNOWN))
            if name.startswith(PREFIX) and bridge is not None:
                await self._engine.call("leave a network", partial(_release, name=name))
                self.invalidate()
        for name in self._requested_by.pop(task_id, set()).difference(*self._requested_by.values()):
            if name in self._requested:
                network, _ = self._requested.pop(name)
                self._existing_ids.discard(network.id)

    async def remove_unused(self) -> None:
        """Remove the swarm's networks that no container is attached to."""
        self.invalidate()
        await self._engine.call("remove unused networks", _remove_unused)


def creates_with_all_networks(client: APIClient) -> bool:
    """Return whether a container can be created with all its networks (engine 25 and later).

    Those engines require it: they discard the MAC address of a network that is connected later.
    """
    return version_gte(client.api_version, "1.44")


def connect(client: APIClient, container_id: str, extra_networks: dict[str, Json]) -> None:
    """Connect a container to its additional networks, skipping existing connections."""
    if creates_with_all_networks(client):
        return
    for name, endpoint in extra_networks.items():
        with contextlib.suppress(_AlreadyConnected):
            _connect(client, container_id, name, endpoint)


class _AlreadyConnected(Exception):
    """The container is already connected to the network."""


def _connect(client: APIClient, container_id: str, name: str, endpoint: Json) -> None:
    try:
        client.connect_container_to_network(
            container_id,
            name,
            aliases=endpoint["Aliases"],
            ipv4_address=endpoint.get("IPAMConfig", {}).get("IPv4Address"),
            ipv6_address=endpoint.get("IPAMConfig", {}).get("IPv6Address"),
        )
    except APIError as error:
        if "already exists in network" in str(error.explanation):
            raise _AlreadyConnected from error
        raise


def _try_create(client: APIClient, network: Network, bridge: Bridge | None) -> bool:
    """Create the network unless it exists. Return False if its subnet or bridge is in use."""
    existing = _inspect(client, network_name(network.id))
    if existing is not None:
        return bridge is None or _bridge_of(existing) == bridge.name
    try:
        _create(client, network, bridge)
    except APIError as error:
        message = str(error.explanation)
        if not any(
            fragment in message for fragment in ("overlaps", "already exists", "same bridge name")
        ):
            raise
        return _exists(client, network)
    return True


def _inspect(client: APIClient, name: str) -> Json | None:
    try:
        found: Json = client.inspect_network(name)
    except NotFound:
        return None
    return found


def _exists(client: APIClient, network: Network) -> bool:
    return _inspect(client, network_name(network.id)) is not None


def _bridge_of(inspected: Json) -> str:
    """Return the name of a network's external bridge, or "" if the engine created the bridge."""
    name = str((inspected.get("Options") or {}).get(BRIDGE_OPTION, ""))
    return "" if ENGINE_BRIDGE.fullmatch(name) else name


def _release(client: APIClient, name: str) -> None:
    existing = _inspect(client, name)
    if existing is not None and _bridge_of(existing):
        _remove_unless_used(client, existing)


def _create(client: APIClient, network: Network, bridge: Bridge | None) -> None:
    body = network_body(network, bridge)
    client.create_network(
        body["Name"],
        driver=body["Driver"],
        options=body.get("Options"),
        ipam=body.get("IPAM"),
        check_duplicate=body["CheckDuplicate"],
        internal=body["Internal"],
        enable_ipv6=body.get("EnableIPv6", False),
        labels=body["Labels"],
    )
    log.info("network_created", network=network.spec.name, name=body["Name"], subnet=network.subnet)


def _subnets_of(network: Network) -> list[str]:
    return [item for item in (network.subnet, network.ipv6_subnet) if item]


def _free_subnets(
    client: APIClient, wanted: Network, bridge: Bridge | None, node_id: str
) -> _Subnet:
    """Remove the swarm's networks that overlap with `wanted`, unless a container needs them."""
    outcome = _Subnet.NOT_OURS
    for network in client.networks(filters={"label": NETWORK_LABEL}):
        subnets = [config["Subnet"] for config in network["IPAM"]["Config"] or ()]
        if not any(overlap(item, other) for item in _subnets_of(wanted) for other in subnets):
            continue
        if network["Name"] == network_name(wanted.id):
            if bridge is None or _bridge_of(network) == bridge.name:
                continue  # another task has just created it
            if _attached(client, network):
                return _Subnet.USED_BY_OTHERS
        attached = (confirmed(client, item) for item in _attached(client, network))
        users = [item for item in attached if _needs_network(item, node_id)]
        if users:
            are_own = all(item["Labels"].get(NODE_LABEL) == node_id for item in users)
            return _Subnet.USED_BY_THIS_NODE if are_own else _Subnet.USED_BY_OTHERS
        _remove(client, network)
        outcome = _Subnet.FREED
    return outcome


def _needs_network(container: Json, node_id: str) -> bool:
    """A container that was never started may be about to, if another node created it."""
    if container["State"] == "created":
        return bool(container["Labels"].get(NODE_LABEL) != node_id)
    return container["State"] not in {"exited", "dead"}


def _remove_unused(client: APIClient) -> None:
    """Remove the swarm's networks without containers."""
    for network in client.networks(filters={"label": NETWORK_LABEL}):
        _remove_unless_used(client, network)


def _remove_unless_used(client: APIClient, network: Json) -> None:
    if not _attached(client, network):
        _remove(client, network)


def _attached(client: APIClient, network: Json) -> list[Json]:
    # Filter by name, because a container that was never started has no network id yet.
    found: list[Json] = client.containers(all=True, filters={"network": network["Name"]})
    return found


def _remove(client: APIClient, network: Json) -> None:
    with contextlib.suppress(APIError):  # a container has just been attached
        client.remove_network(network["Id"])
