"""Namespaces: the stacks of the same names.

All that manifests ask for, gathered object by object until it is sent as one request.

What an autoscaler aims at: use of cpu and memory, as a share of what pods request.

Who may use an Ingress: the lines of htpasswd in a Secret, under `auth`.

Opens the ports that Services lead to and pods do not declare.

In Kubernetes `containerPort` only tells people something. In the swarm a task answers other nodes
at the ports that its service names: those are added which Services of the same manifests lead to.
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
    """Add to each workload the ports by number that it does not have."""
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
    """Return protocol and number of the containers' ports, each once."""
    numbered = (port for port in balancer.ports if not port.target_name)
    return list(dict.fromkeys((port.protocol, port.target or port.port) for port in numbered))


KEY = "auth"


@dataclass(frozen=True, slots=True)
class Lock:
    """Routes that ask for passwords, which a Secret of the same manifests holds."""

    routes: frozenset[str]
    secret: str
    realm: str
    place: Place


def hand_out_passwords(stacks: Collection[StackSpec], locks: Iterable[Lock]) -> None:
    """Give each route that asks for passwords those of its Secret.

    Raises:
        InvalidManifest: the Secret is not among the stacks', or is another kind of one.
    """
    secrets = {one.name: one for stack in stacks for one in stack.secrets}
    routes = {route.name: route for stack in stacks for route in stack.routes}
    for lock in locks:
        secret = secrets.get(lock.secret)
        users = secret.entries.get(KEY, b"").decode(errors="replace").split() if secret else []
        if not users:
            name = lock.secret.partition("_")[2]
            what = f"{lock.place} metadata.annotations: no Secret {name!r} with the key {KEY!r}"
            raise InvalidManifest(what, remedy="give its manifest, too")
        auth = BasicAuth(users=users, realm=lock.realm, keep_header=True)
        for route in (routes[name] for name in lock.routes):
            others = [one for one in route.filters if not one.HasField("basic_auth")]
            del route.filters[:]
            route.filters.extend([HttpFilter(basic_auth=auth), *others])


RESOURCES = {"cpu": (nano_cpus, "nano_cpus"), "memory": (whole, "memory_bytes")}
"""Name of a resource -> how an amount of it is read, and where pods say what they request."""
KINDS = {"Resource": "resource", "ContainerResource": "containerResource"}
OF_CONTAINER = {"container": "all containers of a pod are counted together"}
OTHERS = ("Pods", "Object", "External")
"""What programs of others measure."""


@dataclass(frozen=True, slots=True)
class Average:
    """An amount that each pod is to use, which is a share once it is known what pods request."""

    resource: str
    amount: int
    place: Place
    path: str


def read_metrics(section: Reader, config: AutoscaleConfig, context: Context) -> list[Average]:
    """Fill in the shares; return the amounts. Metrics that nobody measures here have no effect as
    long as there are others.
    """
    metrics = [Reader(value, path, section.problems) for path, value in section.items("metrics")]
    is_other = [metric.text("type") in OTHERS for metric in metrics]
    averages: list[Average] = []
    for metric, other in zip(metrics, is_other, strict=True):
        if other and not all(is_other):
            context.ignore(metric, {"type": "nodes measure cpu and memory alone"})
            continue
        kind = metric.text("type", "Resource")
        source = metric.section(KINDS[kind]) if kind in KINDS else None
        if source is None:
            expected = "Resource, of cpu or memory: nothing else is measured"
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
        what = "a share of what pods request, such as 70"
        source.fault("target", "has no averageUtilization", what)


def aim_at_averages(
    stacks: Iterable[StackSpec], averages: Sequence[tuple[ServiceCare, Average]], problems: Problems
) -> None:
    """Turn amounts into shares of what the pods that are scaled request."""
    services = {one.name: one for stack in stacks for one in stack.services}
    for care, average in averages:
        service = services.get(care.service)
        requested = reservations_of(service.task) if service else None
        request = getattr(requested, RESOURCES[average.resource][1], 0)
        if request:
            ratio = average.amount / request
            setattr(care.autoscale, f"{average.resource}_ratio", ratio)
        else:
            what = f"its pods request no {average.resource} in these manifests"
            remedy = "write resources.requests, or averageUtilization here"
            problems.add(average.place, average.path, what, remedy=remedy)


PODS = "pods"
"""The network that all pods are on, of whichever namespace: Kubernetes knows one."""
HOST = "host"
SHARED = {
    PODS: NetworkSpec(name=PODS, subnet="10.244.0.0/16"),
    HOST: NetworkSpec(name=HOST, driver="host"),
}
"""Networks of no stack, made where there is none of their name. Pods are more than fit into the
subnet that a network is given without asking.
"""


@dataclass(frozen=True, slots=True)
class AskedObject:
    """One object of a manifest, and what it is in the swarm."""

    kind: str
    """As kubectl says it: "deployment.apps"."""
    name: str
    place: Place
    parts: tuple[ObjectName, ...]


@dataclass(frozen=True, slots=True)
class Offer:
    """A PersistentVolume: what a claim may turn out to be."""

    name: str
    storage_class: str
    options: Mapping[str, str]
    scope: VolumeScope.ValueType


@dataclass(frozen=True, slots=True)
class Claim:
    spec: VolumeSpec
    """Written to when it is bound."""
    storage_class: str
    volume: str
    """Name of the PersistentVolume that it asks for; "" for any."""


@dataclass(slots=True)
class Asked:
    objects: list[AskedObject] = field(default_factory=list)
    stacks: dict[str, StackSpec] = field(default_factory=dict)
    declared: list[str] = field(default_factory=list)
    """Namespaces that are objects themselves."""
    networks: set[str] = field(default_factory=set)
    care: list[ServiceCare] = field(default_factory=list)
    averages: list[tuple[ServiceCare, Average]] = field(default_factory=list)
    """Amounts that autoscalers aim at, and where each is to be a share."""
    unsized: list[str] = field(default_factory=list)
    """Services whose manifest leaves their size open."""
    claims: list[Claim] = field(default_factory=list)
    offers: list[Offer] = field(default_factory=list)
    locks: list[Lock] = field(default_factory=list)
    roles: list[RoleSpec] = field(default_factory=list)
    """Of no namespace, as are these bindings."""
    role_bindings: list[RoleBindingSpec] = field(default_factory=list)

    def stack(self, metadata: Metadata) -> StackSpec:
        """Return the stack that an object is in, to add to."""
        return self.stacks.setdefault(metadata.namespace, StackSpec(name=metadata.namespace))

    def note_networks(self, task: TaskSpec) -> None:
        """Have the shared networks made that a task is on."""
        self.networks.update({one.network for one in task.networks} & set(SHARED))

    def request(self) -> ApplyObjectsRequest:
        """Return the call that makes or changes all of it.

        Raises:
            InvalidManifest: a Secret is missing that is needed now.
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
