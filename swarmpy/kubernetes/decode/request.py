"""Collects decoded objects into one ApplyObjectsRequest, and resolves references between them.

These steps need more than one object:

- Ports that a Service targets are added to the workloads that it selects. In Kubernetes,
  `containerPort` is only informational; in the swarm, other nodes can reach a task only on the
  ports that its service declares.
- Basic auth for an Ingress comes from the htpasswd lines under `auth` in a Secret.
- An autoscaler's average-value target becomes a ratio of what the pods request.

A Namespace becomes the stack of the same name.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from swarmpy.core.model.requests import reservations_of
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.pod.resources import AMOUNT
from swarmpy.kubernetes.decode.quantity import nano_cpus, whole
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Place
from swarmpy.pb.access_pb2 import RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import ApplyObjectsRequest, ObjectName, ServiceCare
from swarmpy.pb.http_pb2 import BasicAuth, HttpFilter
from swarmpy.pb.specs_pb2 import (
    LoadBalancerSpec,
    NetworkSpec,
    ServiceSpec,
    StackSpec,
    TaskSpec,
    VolumeScope,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_ROUTED, AutoscaleConfig, PortConfig, Protocol


def open_undeclared(stacks: Iterable[StackSpec]) -> None:
    """Add to each workload the numeric target ports of its Services that it does not declare."""
    for stack in stacks:
        for balancer in stack.load_balancers:
            for service in _behind(balancer, stack.services):
                there = {(port.protocol, port.target) for port in service.endpoint.ports}
                service.endpoint.ports.extend(
                    PortConfig(protocol=protocol, target=target, mode=PUBLISH_MODE_ROUTED)
                    for protocol, target in _targets(balancer)
                    if (protocol, target) not in there
                )


def _behind(balancer: LoadBalancerSpec, services: Collection[ServiceSpec]) -> Iterator[ServiceSpec]:
    wanted = balancer.selector.items()
    return (one for one in services if wanted and wanted <= one.task.labels.items())


def _targets(balancer: LoadBalancerSpec) -> list[tuple[Protocol.ValueType, int]]:
    """Return the distinct (protocol, port) pairs of the numeric target ports."""
    numbered = (port for port in balancer.ports if not port.target_name)
    return list(dict.fromkeys((port.protocol, port.target or port.port) for port in numbered))


KEY = "auth"


@dataclass(frozen=True, slots=True)
class Lock:
    """Routes that require basic auth, with credentials from a Secret in the same manifests."""

    routes: frozenset[str]
    secret: str
    realm: str
    place: Place


def hand_out_passwords(stacks: Collection[StackSpec], locks: Iterable[Lock]) -> None:
    """Add a basic auth filter, with the users from its Secret, to each route that needs one.

    Raises:
        InvalidManifest: the Secret is not in the manifests or has no `auth` key.
    """
    secrets = {one.name: one for stack in stacks for one in stack.secrets}
    routes = {route.name: route for stack in stacks for route in stack.routes}
    for lock in locks:
        secret = secrets.get(lock.secret)
        users = secret.entries.get(KEY, b"").decode(errors="replace").split() if secret else []
        if not users:
            name = lock.secret.partition("_")[2]
            what = f"{lock.place} metadata.annotations: no Secret {name!r} with the key {KEY!r}"
            raise InvalidManifest(what, remedy="include the Secret in the same manifests")
        auth = BasicAuth(users=users, realm=lock.realm, keep_header=True)
        for route in (routes[name] for name in lock.routes):
            others = [one for one in route.filters if not one.HasField("basic_auth")]
            del route.filters[:]
            route.filters.extend([HttpFilter(basic_auth=auth), *others])


RESOURCES = {"cpu": (nano_cpus, "nano_cpus"), "memory": (whole, "memory_bytes")}
"""Resource name -> its quantity parser and its field in the pod's reservations."""
KINDS = {"Resource": "resource", "ContainerResource": "containerResource"}
OF_CONTAINER = {"container": "all containers of a pod are counted together"}
OTHERS = ("Pods", "Object", "External")
"""Metric types that need a custom or external metrics provider."""


@dataclass(frozen=True, slots=True)
class Average:
    """An averageValue target, which becomes a ratio once the pods' requests are known."""

    resource: str
    amount: int
    place: Place
    path: str


def read_metrics(section: Reader, config: AutoscaleConfig, context: Context) -> list[Average]:
    """Set the utilization targets in `config` and return the average-value targets.

    Unsupported metrics are ignored with a warning if there is also a supported one.
    """
    metrics = [Reader(value, path, section.problems) for path, value in section.items("metrics")]
    is_other = [metric.text("type") in OTHERS for metric in metrics]
    averages: list[Average] = []
    for metric, other in zip(metrics, is_other, strict=True):
        if other and not all(is_other):
            context.ignore(metric, {"type": "only cpu and memory are measured"})
            continue
        kind = metric.text("type", "Resource")
        source = metric.section(KINDS[kind]) if kind in KINDS else None
        if source is None:
            expected = "Resource (only cpu and memory are measured)"
            metric.fault("type", f"is {kind}", expected)
            continue
        context.ignore(source, OF_CONTAINER)
        averages.extend(_read_aim(source, config))
        source.done()
        metric.done()
    return averages


def _read_aim(source: Reader, config: AutoscaleConfig) -> Iterable[Average]:
    """Read either form: {target: {averageUtilization}}, or {targetAverageUtilization}."""
    name, target = source.text("name"), source.section("target")
    if name not in RESOURCES:
        source.fault("name", f"found {name!r}", "cpu or memory")
        return
    holder = target or source
    share, value = (
        ("averageUtilization", "averageValue")
        if target
        else ("targetAverageUtilization", "targetAverageValue")
    )
    if target is not None:
        target.text("type")
    percent = holder.integer(share)
    amount = holder.scalar(value, AMOUNT, RESOURCES[name][0], 0)
    if target is not None:
        target.done()
    if percent:
        setattr(config, f"{name}_ratio", percent / 100)
    elif amount:
        yield Average(name, amount, holder.place_of(value), holder.path_of(value))
    else:
        what = "a percentage of the pods' requests, such as 70"
        source.fault("target", "has no averageUtilization", what)


def aim_at_averages(
    stacks: Iterable[StackSpec], averages: Sequence[tuple[ServiceCare, Average]], problems: Problems
) -> None:
    """Convert average-value targets into ratios of the scaled pods' requests."""
    services = {one.name: one for stack in stacks for one in stack.services}
    for care, average in averages:
        service = services.get(care.service)
        requested = reservations_of(service.task) if service else None
        request = getattr(requested, RESOURCES[average.resource][1], 0)
        if request:
            ratio = average.amount / request
            setattr(care.autoscale, f"{average.resource}_ratio", ratio)
        else:
            what = f"the target's pods request no {average.resource} in these manifests"
            remedy = "set resources.requests or use averageUtilization"
            problems.add(average.place, average.path, what, remedy=remedy)


PODS = "pods"
"""The network of all pods in all namespaces, as Kubernetes has a single pod network."""
HOST = "host"
SHARED = {
    PODS: NetworkSpec(name=PODS, subnet="10.244.0.0/16"),
    HOST: NetworkSpec(name=HOST, driver="host"),
}
"""Networks outside any stack, created if missing. The pod network has an explicit subnet, because
the default size is too small.
"""


@dataclass(frozen=True, slots=True)
class AskedObject:
    """One object of a manifest, and the swarm objects that it becomes."""

    kind: str
    """In kubectl's form, such as "deployment.apps"."""
    name: str
    place: Place
    parts: tuple[ObjectName, ...]


@dataclass(frozen=True, slots=True)
class Offer:
    """A PersistentVolume that a claim in the same manifests can bind to."""

    name: str
    storage_class: str
    options: Mapping[str, str]
    scope: VolumeScope.ValueType


@dataclass(frozen=True, slots=True)
class Claim:
    spec: VolumeSpec
    """Modified in place when the claim is bound."""
    storage_class: str
    volume: str
    """The name of the requested PersistentVolume, or "" for any."""


@dataclass(slots=True)
class Asked:
    objects: list[AskedObject] = field(default_factory=list)
    stacks: dict[str, StackSpec] = field(default_factory=dict)
    declared: list[str] = field(default_factory=list)
    """Namespaces that are defined by a Namespace object."""
    networks: set[str] = field(default_factory=set)
    care: list[ServiceCare] = field(default_factory=list)
    averages: list[tuple[ServiceCare, Average]] = field(default_factory=list)
    """Average-value targets, each with the autoscaler that gets the resulting ratio."""
    unsized: list[str] = field(default_factory=list)
    """Services whose manifest omits `replicas`."""
    claims: list[Claim] = field(default_factory=list)
    offers: list[Offer] = field(default_factory=list)
    locks: list[Lock] = field(default_factory=list)
    roles: list[RoleSpec] = field(default_factory=list)
    """ClusterRoles. `role_bindings` holds the ClusterRoleBindings."""
    role_bindings: list[RoleBindingSpec] = field(default_factory=list)

    def stack(self, metadata: Metadata) -> StackSpec:
        """Return the mutable spec of the object's stack, adding it if needed."""
        return self.stacks.setdefault(metadata.namespace, StackSpec(name=metadata.namespace))

    def note_networks(self, task: TaskSpec) -> None:
        """Record the shared networks that a task uses, so that they are created."""
        self.networks.update({one.network for one in task.networks} & set(SHARED))

    def request(self) -> ApplyObjectsRequest:
        """Return the request that creates or updates all objects.

        Raises:
            InvalidManifest: a Secret that an Ingress needs for basic auth is missing.
        """
        hand_out_passwords(self.stacks.values(), self.locks)
        open_undeclared(self.stacks.values())
        return ApplyObjectsRequest(
            stacks=self.stacks.values(),
            declared=self.declared,
            networks=[SHARED[name] for name in sorted(self.networks)],
            care=self.care,
            unsized=self.unsized,
            roles=self.roles,
            role_bindings=self.role_bindings,
        )


def read_namespace(
    item: Reader, metadata: Metadata, _context: Context, asked: Asked
) -> list[ObjectName]:
    item.value("spec")  # finalizers only
    stack = asked.stacks.setdefault(metadata.name, StackSpec(name=metadata.name))
    stack.labels.update(metadata.labels)
    asked.declared.append(metadata.name)
    return [ObjectName(kind="stack", name=metadata.name)]
