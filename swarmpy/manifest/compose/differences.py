"""Warns about the parts of a project that run differently than under `docker compose up`.

Each check finds the services that meet one row of "Differences at run time" in
docs/reference/compose.md. A key that is merely ignored is reported by the module that reads it.
"""

import re
import stat
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from ipaddress import IPv4Network
from pathlib import PurePosixPath

from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.container.projected_files import mode_of
from swarmpy.core.findings.catalogue import compose as codes
from swarmpy.core.findings.finding import Kind
from swarmpy.core.model.pod import words_of
from swarmpy.core.model.requests import has_gpus
from swarmpy.core.network.overlay import gateway_of
from swarmpy.core.routes.other_proxies.own_proxy import watches
from swarmpy.core.scheduler.affinity import affinity_terms
from swarmpy.core.scheduler.constraint import HOSTNAME
from swarmpy.core.status.file_access import is_unreadable
from swarmpy.manifest.compose.files import DeclaredFile
from swarmpy.manifest.compose.service.container import Declarations
from swarmpy.manifest.compose.service.dependencies import read_links
from swarmpy.manifest.compose.service.deploy import JOB_MODES, SWARM_KEYS
from swarmpy.manifest.compose.service.shared_namespaces import joined_services
from swarmpy.manifest.compose.service.volumes_from import has_several_tasks
from swarmpy.manifest.problems import located
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.manifest.tree import MappingNode
from swarmpy.pb import objects_pb2
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.specs_pb2 import (
    ContainerSpec,
    NetworkSpec,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    RESTART_CONDITION_NONE,
    FileReference,
    PortConfig,
)

_ONE_NODE = re.compile(r"node\.(hostname|id)==[^|]+")


@dataclass(frozen=True)
class Service:
    name: str
    spec: ServiceSpec
    section: Reader

    def finding(self, key: str, kind: Kind, *, harmless: bool = False, **facts: object) -> Finding:
        """Return a finding about one of the service's keys."""
        found = kind(self.section.path_of(key), **facts)
        return located(found, self.section.position_of(key), harmless=harmless)

    @property
    def container(self) -> ContainerSpec:
        return self.spec.task.containers[0]

    @cached_property
    def networks(self) -> set[str]:
        return {attachment.network for attachment in self.spec.task.networks}

    @cached_property
    def constraints(self) -> set[str]:
        return {"".join(text.lower().split()) for text in self.spec.task.placement.constraints}

    @cached_property
    def pod(self) -> str:
        """The service in whose tasks it runs."""
        return next(iter(joined_services(self.section).values()), self.name)

    @cached_property
    def node_local_port(self) -> PortConfig | None:
        """A port that is published only on the task's node, in host mode or on loopback."""
        ports, loopback = self.spec.endpoint.ports, self.spec.endpoint.loopback_ports
        everywhere = {port.target for port in ports if port.mode != PUBLISH_MODE_HOST}
        return next((port for port in (*ports, *loopback) if port.target not in everywhere), None)

    @cached_property
    def words(self) -> dict[str, str]:
        """Each word of the settings that can hold a host's name or address -> its key."""
        return words_of(self.container)


@dataclass(frozen=True)
class Project:
    stack: str
    services: Mapping[str, Service]
    networks: Sequence[NetworkSpec]
    declarations: Declarations

    @cached_property
    def is_for_swarm(self) -> bool:
        """Whether the author wrote the file for a swarm, and so expects Swarm's behavior."""
        return any(
            EXTENSION in section.entries()
            or (
                isinstance(deploy := section.value("deploy"), MappingNode)
                and not deploy.entries.keys().isdisjoint(SWARM_KEYS)
            )
            for section in (service.section for service in self.services.values())
        )

    @cached_property
    def name_owners(self) -> dict[tuple[str, str], set[str]]:
        """(network, DNS name) -> the services that have this name or alias there."""
        owners: dict[tuple[str, str], set[str]] = {}
        for service in self.services.values():
            for attachment in service.spec.task.networks:
                for name in (service.name, *attachment.aliases):
                    owners.setdefault((attachment.network, name), set()).add(service.name)
        return owners

    @cached_property
    def moved_gateways(self) -> dict[str, str]:
        """Each subnet's first address, which is the gateway under Compose -> the gateway here."""
        assigned = {
            attachment.address
            for service in self.services.values()
            for attachment in service.spec.task.networks
        }
        moved = {}
        for network in self.networks:
            with suppress(ValueError, IndexError):  # stack validation reports an invalid subnet
                first = str(IPv4Network(network.subnet)[1])
                gateway = gateway_of(objects_pb2.Network(spec=network))
                if first != gateway and first not in assigned:
                    moved[first] = gateway
        return moved

    @cached_property
    def node_local_servers(self) -> list[Service]:
        """The services that listen only on their own node."""
        return [
            service
            for service in self.services.values()
            if service.node_local_port or service.section.text("network_mode") == "host"
            if service.spec.WhichOneof("mode") not in JOB_MODES
        ]

    @cached_property
    def gpu_users(self) -> list[str]:
        return [name for name, service in self.services.items() if has_gpus(service.spec.task)]

    @cached_property
    def files(self) -> dict[tuple[str, str], DeclaredFile]:
        """("configs" or "secrets", swarm-wide name) -> its declaration."""
        kinds = {"configs": self.declarations.configs, "secrets": self.declarations.secrets}
        return {(kind, item.name): item for kind, items in kinds.items() for item in items.values()}


def _health_check(service: Service, project: Project) -> Iterator[Finding]:
    check = service.container.health_check
    if project.is_for_swarm or not check.ListFields() or check.test[:1] == ["NONE"]:
        return
    if not service.spec.replace_unhealthy.never:
        yield service.finding("healthcheck", codes.HEALTH_CHECK_ENFORCED)


def _postgres_data(service: Service, _project: Project) -> Iterator[Finding]:
    """The image's own VOLUME covers only the default directory."""
    path = PurePosixPath(service.container.environment.get("PGDATA", ""))
    targets = ("/var/lib/postgresql", *(mount.target for mount in service.container.mounts))
    if path.is_absolute() and not any(map(path.is_relative_to, targets)):
        yield service.finding("environment", codes.PGDATA_OUTSIDE_VOLUME)


def _finished_service(service: Service, project: Project) -> Iterator[Finding]:
    is_final = service.spec.task.restart.condition == RESTART_CONDITION_NONE
    if is_final and service.section.has("restart") and not project.is_for_swarm:
        yield service.finding("restart", codes.NOT_RUN_AGAIN, service=service.spec.name)


def _ambiguous_links(service: Service, project: Project) -> Iterator[Finding]:
    for name, alias in read_links(service.section):
        owners = (project.name_owners.get((network, alias), ()) for network in service.networks)
        if others := sorted(set().union(*owners) - {name}):
            yield service.finding("links", codes.AMBIGUOUS_LINK, alias=alias, other=others[0])


def _generated_names(service: Service, project: Project) -> Iterator[Finding]:
    for word, key in service.words.items():
        name, _, number = word.removeprefix(f"{project.stack}-").rpartition("-")
        other = project.services.get(name) if word.startswith(f"{project.stack}-") else None
        if other and number.isdecimal() and other.spec.replicated.replicas > 1:
            yield service.finding(
                key, codes.REPLICA_NAME, name=word, stack=project.stack, other=name
            )


def _virtual_ip(service: Service, project: Project) -> Iterator[Finding]:
    if service.spec.replicated.replicas > 1 and not project.is_for_swarm:
        yield service.finding(
            "scale" if service.section.has("scale") else "deploy",
            codes.VIRTUAL_IP,
            name=service.name,
        )


def _gateway_address(service: Service, project: Project) -> Iterator[Finding]:
    for word, key in service.words.items():
        if gateway := project.moved_gateways.get(word):
            yield service.finding(key, codes.GATEWAY_ADDRESS, address=word, gateway=gateway)


def _host_gateway(service: Service, project: Project) -> Iterator[Finding]:
    """`host-gateway` is the task's own node, while under Compose all services have the same one."""
    if not any(entry.endswith(":host-gateway") for entry in service.container.extra_hosts):
        return
    own = project.services.get(service.pod, service)
    for other in project.node_local_servers:
        if _runs_with(own, project.services.get(other.pod, other)):
            continue
        port = None if other.section.text("network_mode") == "host" else other.node_local_port
        if port and port in other.spec.endpoint.loopback_ports:
            yield service.finding(
                "extra_hosts",
                codes.HOST_GATEWAY_LOOPBACK,
                other=other.name,
                port=port.target,
                harmless=other.name in service.words or str(port.published) not in service.words,
            )
        else:
            yield service.finding("extra_hosts", codes.HOST_GATEWAY_NODE, other=other.name)


def _runs_with(client: Service, server: Service) -> bool:
    """Return whether the file puts a task of `server` on the node of each task of `client`."""
    if server.spec.HasField("global") and server.constraints <= client.constraints:
        return True
    if client is server or any(map(_ONE_NODE.fullmatch, client.constraints & server.constraints)):
        return True
    return _follows(client, server) or (
        _follows(server, client) and not has_several_tasks(client.spec)
    )


def _follows(service: Service, other: Service) -> bool:
    """Return whether a service has a required affinity to the node of another one."""
    return any(
        term.selects(objects_pb2.Service(spec=other.spec))
        for term in affinity_terms(service.spec.task.placement)
        if term.key in {HOSTNAME, "node.id"} and not term.is_anti and not term.weight
    )


def _nested_engine(service: Service, _project: Project) -> Iterator[Finding]:
    is_dind = "dind" in re.split("[^a-z]", service.container.image)
    if is_dind and service.networks and "--mtu" not in service.words:
        yield service.finding("image", codes.NESTED_ENGINE_MTU)


def _docker_socket(service: Service, project: Project) -> Iterator[Finding]:
    sources = (mount.source for mount in service.container.mounts)
    if not any(map(is_engine_socket, sources)):
        return
    proxy = objects_pb2.Service(spec=service.spec)
    sites = (objects_pb2.Service(spec=one.spec) for one in project.services.values())
    if not project.is_for_swarm or any(watches(proxy, site) for site in sites):
        yield service.finding("volumes", codes.DOCKER_SOCKET)


def _files_of(container: ContainerSpec) -> Iterator[tuple[str, FileReference]]:
    """Yield each mounted file, after its key: "configs" or "secrets"."""
    yield from (("configs", reference) for reference in container.configs)
    yield from (("secrets", reference) for reference in container.secrets)


def _file_modes(service: Service, project: Project) -> Iterator[Finding]:
    for kind, reference in _files_of(service.container):
        declared = project.files.get((kind, reference.name))
        if declared and (mode := _needed_mode(declared, reference)):
            yield service.finding(
                kind, codes.FILE_MODE, target=reference.target, mode=f"{mode:04o}"
            )


def _needed_mode(declared: DeclaredFile, reference: FileReference) -> int:
    """Return the source file's mode if a program depends on it and the reference sets none."""
    mode, data = declared.source_mode, declared.data or b""
    if reference.mode or reference.no_permissions:
        return 0
    is_program = mode & stat.S_IXUSR and data.startswith((b"#!", b"\x7fELF"))
    is_private = not mode & stat.S_IROTH and (
        b"PRIVATE KEY-----" in data or re.search("key.?file|pgpass", reference.target.lower())
    )
    return mode if is_program or is_private else 0


def _unreadable_files(service: Service, _project: Project) -> Iterator[Finding]:
    """A `pre_start` step inherits the service's files, but usually does not need them."""
    for container in service.spec.task.containers:
        for kind, reference in _files_of(container):
            if is_unreadable(reference, container):
                yield service.finding(
                    kind,
                    codes.FILE_UNREADABLE,
                    user=container.user,
                    target=reference.target,
                    owner=f"{reference.uid}:{reference.gid}",
                    mode=f"{mode_of(reference):04o}",
                )


def _inline_files(service: Service, project: Project) -> Iterator[Finding]:
    if project.is_for_swarm or service.container.read_only:
        return
    for kind, reference in _files_of(service.container):
        declared = project.files.get((kind, reference.name))
        if kind == "configs" and declared and declared.is_inline:
            yield service.finding(kind, codes.INLINE_FILE_READ_ONLY, target=reference.target)


def _shared_gpus(service: Service, project: Project) -> Iterator[Finding]:
    if project.gpu_users[1:2] == [service.name] and not project.is_for_swarm:
        yield service.finding(
            "gpus" if service.section.has("gpus") else "deploy",
            codes.GPU_NOT_SHARED,
            other=project.gpu_users[0],
        )


def _memory_reservation(service: Service, _project: Project) -> Iterator[Finding]:
    if service.section.has("mem_reservation"):
        yield service.finding("mem_reservation", codes.HARD_RESERVATION)


CHECKS: Sequence[Callable[[Service, Project], Iterator[Finding]]] = (
    _health_check,
    _postgres_data,
    _finished_service,
    _ambiguous_links,
    _generated_names,
    _virtual_ip,
    _gateway_address,
    _host_gateway,
    _nested_engine,
    _docker_socket,
    _file_modes,
    _unreadable_files,
    _inline_files,
    _shared_gpus,
    _memory_reservation,
)


def warn_of_differences(project: Project) -> None:
    """Record a warning for each difference that a service meets."""
    for service in project.services.values():
        for check in CHECKS:
            service.section.problems.findings.extend(check(service, project))
