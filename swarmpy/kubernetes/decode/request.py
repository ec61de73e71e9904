"""Collects decoded objects into one ApplyObjectsRequest, and resolves references between them.

These steps need more than one object:

- Ports that a Service targets are added to the workloads that it selects. In Kubernetes,
  `containerPort` is only informational; in the swarm, other nodes can reach a task only on the
  ports that its service declares.
- Basic auth for an Ingress comes from the htpasswd lines under `auth` in a Secret.
- An autoscaler's average-value target becomes a ratio of what the pods request.

A Namespace becomes the stack of the same name.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from swarmpy.core.model.requests import reservations_of
from swarmpy.core.network.kubernetes_service import SHARED_NETWORKS
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.pod.resources import QUANTITY_HINT
from swarmpy.kubernetes.decode.quantity import integer_quantity, nano_cpus
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import SourcePosition
from swarmpy.pb.access_pb2 import RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import ApplyObjectsRequest, ObjectName, ServiceCare
from swarmpy.pb.http_pb2 import BasicAuth, HttpFilter
from swarmpy.pb.specs_pb2 import (
    LabelSelector,
    LoadBalancerSpec,
    ServiceSpec,
    StackSpec,
    TaskSpec,
    VolumeScope,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, AutoscaleConfig, PortConfig, Protocol


def add_undeclared_ports(stacks: Iterable[StackSpec]) -> None:
    """Add to each workload the numeric target ports of its Services that it does not declare."""
    for stack in stacks:
        for balancer in stack.load_balancers:
            for service in _selected_services(balancer, stack.services):
                declared = {(port.protocol, port.target) for port in service.endpoint.ports}
                service.endpoint.ports.extend(
                    PortConfig(protocol=protocol, target=target, mode=PUBLISH_MODE_ROUTED)
                    for protocol, target in _target_ports(balancer)
                    if (protocol, target) not in declared
                )


def _selected_services(
    balancer: LoadBalancerSpec, services: Collection[ServiceSpec]
) -> Iterator[ServiceSpec]:
    selector = balancer.selector.items()
    return (entry for entry in services if selector and selector <= entry.task.labels.items())


def _target_ports(balancer: LoadBalancerSpec) -> list[tuple[Protocol.ValueType, int]]:
    """Return the distinct (protocol, port) pairs of the numeric target ports."""
    numbered = (port for port in balancer.ports if not port.target_name)
    return list(dict.fromkeys((port.protocol, port.target or port.port) for port in numbered))


AUTH_KEY = "auth"


@dataclass(frozen=True, slots=True)
class BasicAuthRoutes:
    """Routes that require basic auth, with credentials from a Secret in the same manifests."""

    routes: frozenset[str]
    secret: str
    realm: str
    place: SourcePosition


def add_basic_auth(
    stacks: Collection[StackSpec], protected_routes: Iterable[BasicAuthRoutes]
) -> None:
    """Add a basic auth filter, with the users from its Secret, to each route that needs one.

    Raises:
        InvalidManifest: the Secret is not in the manifests or has no `auth` key.
    """
    secrets = {entry.name: entry for stack in stacks for entry in stack.secrets}
    routes = {route.name: route for stack in stacks for route in stack.routes}
    for protected in protected_routes:
        secret = secrets.get(protected.secret)
        users = secret.entries.get(AUTH_KEY, b"").decode(errors="replace").split() if secret else []
        if not users:
            name = protected.secret.partition("_")[2]
            message = (
                f"{protected.place} metadata.annotations: "
                f"no Secret {name!r} with the key {AUTH_KEY!r}"
            )
            raise InvalidManifest(message, remedy="include the Secret in the same manifests")
        auth = BasicAuth(users=users, realm=protected.realm, keep_header=True)
        for route in (routes[name] for name in protected.routes):
            others = [entry for entry in route.filters if not entry.HasField("basic_auth")]
            del route.filters[:]
            route.filters.extend([HttpFilter(basic_auth=auth), *others])


RESOURCES = {"cpu": (nano_cpus, "nano_cpus"), "memory": (integer_quantity, "memory_bytes")}
"""Resource name -> its quantity parser and its field in the pod's reservations."""
METRIC_SOURCES = {"Resource": "resource", "ContainerResource": "containerResource"}
IGNORED_CONTAINER_FIELDS = {"container": "all containers of a pod are counted together"}
CUSTOM_METRIC_TYPES = ("Pods", "Object", "External")
"""Metric types that need a custom or external metrics provider."""


@dataclass(frozen=True, slots=True)
class AverageValueTarget:
    """An averageValue target, which becomes a ratio once the pods' requests are known."""

    resource: str
    amount: int
    place: SourcePosition
    path: str


def read_metrics(
    section: Reader, config: AutoscaleConfig, context: DecodeContext
) -> list[AverageValueTarget]:
    """Set the utilization targets in `config` and return the average-value targets.

    Unsupported metrics are ignored with a warning.
    """
    metrics = [Reader(value, path, section.problems) for path, value in section.items("metrics")]
    averages: list[AverageValueTarget] = []
    for metric in metrics:
        if metric.text("type") in CUSTOM_METRIC_TYPES:
            context.ignore(metric, {"type": "only cpu and memory are measured"})
            continue
        kind = metric.text("type", "Resource")
        source = metric.section(METRIC_SOURCES[kind]) if kind in METRIC_SOURCES else None
        if source is None:
            expected = "Resource (only cpu and memory are measured)"
            metric.error("type", f"is {kind}", expected)
            continue
        context.ignore(source, IGNORED_CONTAINER_FIELDS)
        averages.extend(_read_target(source, config))
        source.done()
        metric.done()
    return averages


def _read_target(source: Reader, config: AutoscaleConfig) -> Iterable[AverageValueTarget]:
    """Read either form: {target: {averageUtilization}}, or {targetAverageUtilization}."""
    name, target = source.text("name"), source.section("target")
    if name not in RESOURCES:
        source.error("name", f"found {name!r}", "cpu or memory")
        return
    holder = target or source
    utilization_key, value = (
        ("averageUtilization", "averageValue")
        if target
        else ("targetAverageUtilization", "targetAverageValue")
    )
    if target is not None:
        target.text("type")
    percent = holder.integer(utilization_key)
    amount = holder.scalar(value, QUANTITY_HINT, RESOURCES[name][0], 0)
    if target is not None:
        target.done()
    if percent:
        setattr(config, f"{name}_ratio", percent / 100)
    elif amount:
        yield AverageValueTarget(name, amount, holder.position_of(value), holder.path_of(value))
    else:
        message = "a percentage of the pods' requests, such as 70"
        source.error("target", "has no averageUtilization", message)


def resolve_average_targets(
    stacks: Iterable[StackSpec],
    averages: Sequence[tuple[ServiceCare, AverageValueTarget]],
    problems: Problems,
) -> None:
    """Convert average-value targets into ratios of the scaled pods' requests."""
    services = {entry.name: entry for stack in stacks for entry in stack.services}
    for policy, average in averages:
        service = services.get(policy.service)
        requested = reservations_of(service.task) if service else None
        request = getattr(requested, RESOURCES[average.resource][1], 0)
        if request:
            ratio = average.amount / request
            setattr(policy.autoscale, f"{average.resource}_ratio", ratio)
        else:
            message = f"the target's pods request no {average.resource} in these manifests"
            remedy = "set resources.requests or use averageUtilization"
            problems.add(average.place, average.path, message, remedy=remedy)


@dataclass(frozen=True, slots=True)
class ManifestObject:
    """One object of a manifest, and the swarm objects that it becomes."""

    kind: str
    """In kubectl's form, such as "deployment.apps"."""
    name: str
    place: SourcePosition
    parts: tuple[ObjectName, ...]


@dataclass(frozen=True, slots=True)
class PersistentVolume:
    """A PersistentVolume that a claim in the same manifests can bind to."""

    name: str
    storage_class: str
    options: Mapping[str, str]
    scope: VolumeScope.ValueType
    constraints: tuple[str, ...] = ()
    """Its nodeAffinity."""


@dataclass(frozen=True, slots=True)
class VolumeClaim:
    spec: VolumeSpec
    """Modified in place when the claim is bound."""
    storage_class: str
    volume: str
    """The name of the requested PersistentVolume, or "" for any."""
    selector: LabelSelector
    """Selects PersistentVolumes by label."""


@dataclass(slots=True)
class ApplyRequestBuilder:
    objects: list[ManifestObject] = field(default_factory=list)
    stacks: dict[str, StackSpec] = field(default_factory=dict)
    declared: list[str] = field(default_factory=list)
    """Namespaces that are defined by a Namespace object."""
    networks: set[str] = field(default_factory=set)
    service_policies: list[ServiceCare] = field(default_factory=list)
    averages: list[tuple[ServiceCare, AverageValueTarget]] = field(default_factory=list)
    """Average-value targets, each with the autoscaler that gets the resulting ratio."""
    unsized: list[str] = field(default_factory=list)
    """Services whose manifest omits `replicas`."""
    claims: list[VolumeClaim] = field(default_factory=list)
    persistent_volumes: list[PersistentVolume] = field(default_factory=list)
    basic_auth_routes: list[BasicAuthRoutes] = field(default_factory=list)
    roles: list[RoleSpec] = field(default_factory=list)
    """ClusterRoles. `role_bindings` holds the ClusterRoleBindings."""
    role_bindings: list[RoleBindingSpec] = field(default_factory=list)

    def stack(self, metadata: Metadata) -> StackSpec:
        """Return the mutable spec of the object's stack, adding it if needed."""
        return self.stacks.setdefault(metadata.namespace, StackSpec(name=metadata.namespace))

    def add_networks(self, task: TaskSpec) -> None:
        """Record the shared networks that a task uses, so that they are created."""
        self.networks.update({entry.network for entry in task.networks} & set(SHARED_NETWORKS))

    def request(self) -> ApplyObjectsRequest:
        """Return the request that creates or updates all objects.

        Raises:
            InvalidManifest: a Secret that an Ingress needs for basic auth is missing.
        """
        add_basic_auth(self.stacks.values(), self.basic_auth_routes)
        add_undeclared_ports(self.stacks.values())
        return self.unresolved_request()

    def unresolved_request(self) -> ApplyObjectsRequest:
        """Return a new request with the objects as decoded, without their effects on each other."""
        return ApplyObjectsRequest(
            stacks=self.stacks.values(),
            declared=self.declared,
            networks=[SHARED_NETWORKS[name] for name in sorted(self.networks)],
            care=self.service_policies,
            unsized=self.unsized,
            roles=self.roles,
            role_bindings=self.role_bindings,
        )


def read_namespace(
    item: Reader, metadata: Metadata, _context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    item.value("spec")  # finalizers only
    stack = builder.stacks.setdefault(metadata.name, StackSpec(name=metadata.name))
    stack.labels.update(metadata.labels)
    builder.declared.append(metadata.name)
    return [ObjectName(kind="stack", name=metadata.name)]
