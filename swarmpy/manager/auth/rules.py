"""The rules for every field that names another object or claims a shared name.

A rule is called for each message of its type in a spec, and yields the permissions that the
message needs outside its namespace. It lists the fields that it covers. Every other field that an
account can write is listed in tests/manager/auth/exempt.py, or a test fails.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from google.protobuf.message import Message

from swarmpy.core.auth.pod_security import host_features
from swarmpy.core.auth.rbac import USE, USER_PREFIX
from swarmpy.core.container.logins import best_login
from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import port_name
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import NO_STACK, STACK_LABEL, rules_of
from swarmpy.core.network import kubernetes_service
from swarmpy.core.network.balancer import has_labels
from swarmpy.core.network.kubernetes_service import POD_NETWORK, SHARED_NETWORKS
from swarmpy.core.network.reserved_ports import port_claims
from swarmpy.core.routes.hosts.dns_challenge import base_name, dns_domain_of, is_wildcard
from swarmpy.core.routes.hosts.host_claims import ANY_HOST, patterns_of
from swarmpy.core.scheduler.constraint import matches
from swarmpy.manager.auth.pod_security import enforced_level
from swarmpy.manager.auth.scope import VARIABLE, Requirement, Scope
from swarmpy.manager.auth.users import user_named
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.pb.backups_pb2 import BackupCommand, BackupPolicy
from swarmpy.pb.http_pb2 import ForwardAuth, HttpMatch, RouteSpec
from swarmpy.pb.objects_pb2 import Network, Stack, Task
from swarmpy.pb.specs_pb2 import (
    ContainerSpec,
    Dependency,
    EndpointSpec,
    EnvironmentSource,
    LoadBalancerSpec,
    NetworkAttachment,
    NetworkSpec,
    PodOptions,
    ServiceSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_VOLUME,
    PROTOCOL_TCP,
    PUBLISH_MODE_HOST,
    FileReference,
    Mount,
    ProjectFiles,
    TaskAffinity,
)

type Requirements = Iterator[Requirement]
type Rule = Callable[[Scope, Any], Requirements]

RULES: dict[str, list[Rule]] = defaultdict(list)
"""Message name -> its rules."""
COVERED: set[str] = set()
"""The fields that rules cover, as "Message.field"."""

NAMED_KINDS = {
    "ServiceSpec": "deployments",
    "CronJobSpec": "cronjobs",
    "LoadBalancerSpec": "services",
    "RouteSpec": "ingresses",
    "NetworkPolicySpec": "networkpolicies",
    "NetworkSpec": "networks",
    "VolumeSpec": "persistentvolumeclaims",
    "ConfigSpec": "configmaps",
    "SecretSpec": "secrets",
    "AccountSpec": "serviceaccounts",
    "AutoscaleConfig": "horizontalpodautoscalers",
    "DisruptionBudget": "poddisruptionbudgets",
}
"""Messages whose `name` is unique in the cluster -> their resource."""
DOCKER_KINDS = (
    "ServiceSpec", "ContainerSpec", "NetworkSpec", "VolumeSpec", "ConfigSpec", "SecretSpec",
)  # fmt: skip
"""Messages whose labels the Docker API or the engine shows."""
INGRESS_PORTS = frozenset({80, 443})
NETWORKS_MAX = 64
EPHEMERAL_VOLUME_PREFIX = "swarmpy-"
RUNTIME_LABEL = re.compile(r"swarmpy\.[a-z_]+")


def requirements(scope: Scope, message: Message) -> Requirements:
    """Yield what a spec and all messages in it need."""
    for check in RULES.get(message.DESCRIPTOR.name, ()):
        yield from check(scope, message)
    for field, value in message.ListFields():
        if field.message_type is not None and not field.message_type.GetOptions().map_entry:
            for inner in value if field.is_repeated else [value]:
                yield from requirements(scope, inner)


def rule(message: str, fields: str) -> Callable[[Rule], Rule]:
    """Register a rule for a message type. `fields` are its own, or "Other.field" within it."""

    def register(check: Rule) -> Rule:
        RULES[message].append(check)
        COVERED.update(name if "." in name else f"{message}.{name}" for name in fields.split())
        return check

    return register


# --- object names


def _object_name(scope: Scope, spec: Any) -> Requirements:
    """A name must not fall under the prefix of another existing namespace."""
    namespaces = scope.cluster.namespaces
    owner = namespaces.candidates(spec.name)[0]
    is_taken = owner == NO_STACK or namespaces.named(owner) is not None
    if spec.name and is_taken and owner != scope.namespace:
        resource = NAMED_KINDS[spec.DESCRIPTOR.name]
        name = spec.name.removeprefix(f"{owner}_")
        yield Requirement(f"name {spec.name!r}", "create", resource, owner, name)


for _message in NAMED_KINDS:
    rule(_message, "name")(_object_name)


@rule("ServiceSpec", "name")
@rule("LoadBalancerSpec", "name")
def _backend_name(scope: Scope, spec: ServiceSpec | LoadBalancerSpec) -> Requirements:
    """Services and load balancers share one set of names in routes and DNS."""
    if rows := _services(scope, spec.name):
        for namespace, name in scope.owners(spec.name, rows):
            yield Requirement(f"name {spec.name!r}", "update", "services", namespace, name)


def _stack_label(scope: Scope, spec: Any) -> Requirements:
    """Docker's tools list and remove the objects of a stack by this label."""
    claimed = spec.labels.get(STACK_LABEL, scope.namespace)
    if claimed != scope.namespace:
        reason = f"label {STACK_LABEL}={claimed} names another stack"
        yield Requirement(reason, remedy=f"remove the label, or set it to {scope.namespace}")


for _message in DOCKER_KINDS:
    rule(_message, "labels")(_stack_label)


# --- secrets, configs, volumes and images


@rule("ContainerSpec", "secrets configs FileReference.id FileReference.name FileReference.version")
def _mounted_files(scope: Scope, container: ContainerSpec) -> Requirements:
    for reference in container.secrets:
        yield from _file(scope, "secret", reference)
    for reference in container.configs:
        yield from _file(scope, "config", reference)


@rule("ProjectFiles", "secret Mount.project")
def _delivered_files(scope: Scope, files: ProjectFiles) -> Requirements:
    yield from _file(scope, "secret", files.secret)


@rule("PodOptions", "pull_secrets")
def _pull_secrets(scope: Scope, pod: PodOptions) -> Requirements:
    for reference in pod.pull_secrets:
        yield from _file(scope, "secret", reference)


@rule("EnvironmentSource", "secret config")
def _environment(scope: Scope, source: EnvironmentSource) -> Requirements:
    if kind := source.WhichOneof("source"):
        yield from _file(scope, kind, getattr(source, kind))


def _file(scope: Scope, kind: str, reference: FileReference) -> Requirements:
    """Check both the id and the name: which one is used depends on the reference and can change."""
    table, resource = ("secrets", "secrets") if kind == "secret" else ("configs", "configmaps")
    owners = []
    if reference.name:
        owners += scope.owners(reference.name, scope.cluster.named(table, reference.name))
    if (row := scope.cluster.tx.table(table).find(reference.id)) is not None:
        owners += scope.owners("", [row])
    for namespace, name in owners:
        reason = f"{kind} {reference.name!r}"
        yield Requirement(reason, "get", resource, namespace, name, exposes_data=True)


@rule("Mount", "type source")
def _volume(scope: Scope, mount: Mount) -> Requirements:
    """An undeclared name is a volume of the engine, which every task that names it shares."""
    if mount.type != MOUNT_TYPE_VOLUME or not mount.source:
        return
    reason = f"volume {mount.source!r}"
    source, variable, _ = scope.expanded(mount.source).partition(VARIABLE)
    if source.startswith(EPHEMERAL_VOLUME_PREFIX) or (variable and "_" not in source):
        remedy = f"use a volume name that starts with {scope.namespace}_"
        yield Requirement(reason, remedy=remedy, exposes_data=True)
        return
    owners = scope.owners(source, scope.volumes(mount.source))
    if variable:
        owners += scope.owners(source, [])
        for other in sorted(scope.cluster.namespaces.names()):
            if f"{other}_".startswith(source):
                owners += scope.owners(f"{other}_", [])
    for namespace, name in owners:
        resource = "persistentvolumeclaims"
        yield Requirement(reason, "update", resource, namespace, name, exposes_data=True)


@rule("BackupPolicy", "repository")
def _backup(scope: Scope, policy: BackupPolicy) -> Requirements:
    """Repositories are open to all namespaces, each of which sees only its own snapshots."""
    reason = f"backups to {policy.repository or 'the default repository'}"
    yield Requirement(reason, "create", "persistentvolumeclaims/backup", scope.namespace)


@rule("BackupCommand", "args service")
def _backup_command(scope: Scope, command: BackupCommand) -> Requirements:
    """The command runs in a container, as exec does."""
    owners = [(scope.namespace, "")]
    if command.service:
        owners += scope.owners(command.service, _services(scope, command.service))
    terms = command.SerializeToString(deterministic=True)
    for namespace, _ in owners:
        yield Requirement("the backup command", "create", "pods/exec", namespace, terms=terms)


@rule("ContainerSpec", "image")
def _registry_credential(scope: Scope, container: ContainerSpec) -> Requirements:
    """The built-in edit role may use the swarm's logins. No task gets another namespace's."""
    if login := best_login(scope.cluster.view.registry_credentials, container.image, ""):
        reason = f"image from {login.registry}"
        yield Requirement(reason, USE, "registrycredentials", scope.namespace, login.registry)


@rule("ContainerSpec", "labels")
def _runtime_labels(_scope: Scope, container: ContainerSpec) -> Requirements:
    """Nodes identify their containers by these labels."""
    for key in sorted(filter(RUNTIME_LABEL.fullmatch, container.labels)):
        yield Requirement(f"label {key!r} is reserved for the runtime", remedy="rename the label")


# --- devices and other features of the node


@rule(
    "ContainerSpec",
    "DeviceRequest.driver DeviceRequest.device_ids HostOptions.runtime HostOptions.oom_score "
    "HostOptions.no_oom_kill HostOptions.realtime_us Ulimit.name Ulimit.hard",
)
def _host_features(scope: Scope, container: ContainerSpec) -> Requirements:
    """Unlike a violation of pod security, these can be granted, and a workload keeps its own."""
    for resource, name in host_features(container):
        namespace = scope.cluster.namespaces.named(scope.namespace) or Stack()
        if level := enforced_level(scope.cluster.view, namespace, is_administrator=False):
            reason = f"{name!r} is restricted by PodSecurity {level!r}"
            yield Requirement(reason, USE, resource, scope.namespace, name)


# --- service accounts


@rule("TaskSpec", "service_account ServiceAccountUse.name")
def _service_account(scope: Scope, task: TaskSpec) -> Requirements:
    """As in Kubernetes, the writer of a workload may use the accounts of its namespace.

    An account that is bound outside the namespace would extend the writer's rights beyond it.
    """
    name = task.service_account.name
    if not name:
        return
    cluster, user = scope.cluster, f"{USER_PREFIX}{scope.namespace}:{name}"
    if user_named(cluster.view, scope.namespace, name):
        reason = f"service account {name!r} is a user, whose token no pod gets"
        yield Requirement(reason, remedy="create a service account for the workload")
    if any(
        not binding.stack_id or cluster.namespaces.of_object(binding) != scope.namespace
        for binding in cluster.view.role_bindings
        if user in binding.spec.users
    ):
        reason = f"service account {name!r} has rights outside its namespace"
        yield Requirement(
            reason, "impersonate", "serviceaccounts", scope.namespace, name, exposes_data=True
        )


@rule("ServiceSpec", "name")
@rule("LoadBalancerSpec", "name")
def _api_name(scope: Scope, spec: ServiceSpec | LoadBalancerSpec) -> Requirements:
    """Pods send their tokens to kubernetes.default.svc."""
    short_name = spec.name.removeprefix(f"{NO_STACK}_").lower()
    if scope.namespace == NO_STACK and short_name == kubernetes_service.NAME:
        reason = f"name {short_name!r} is reserved for the Kubernetes API"
        yield Requirement(reason, remedy="choose another name")


# --- other services


def _services(scope: Scope, name: str) -> list[Any]:
    return [*scope.cluster.named("services", name), *scope.cluster.named("load_balancers", name)]


@rule("Dependency", "service")
def _dependency(scope: Scope, dependency: Dependency) -> Requirements:
    target = dependency.service
    for namespace, name in scope.owners(target, scope.cluster.named("services", target)):
        yield Requirement(f"dependency {target!r}", "get", "services", namespace, name)


@rule("TaskAffinity", "service")
def _affinity(scope: Scope, term: TaskAffinity) -> Requirements:
    """Required anti-affinity also restricts where the other service's tasks can run."""
    if (target := term.service) and target != scope.name:
        for namespace, name in scope.owners(target, scope.cluster.named("services", target)):
            yield Requirement(f"affinity to {target!r}", "update", "services", namespace, name)


@rule("TaskSpec", "labels ContainerSpec.labels LoadBalancerSpec.selector")
def _selected_labels(scope: Scope, task: TaskSpec) -> Requirements:
    """A stack's load balancer selects tasks only in that stack. A cluster-wide one, which accounts
    cannot write, selects tasks in all stacks.
    """
    if scope.namespace == NO_STACK:
        return
    for balancer in scope.cluster.view.load_balancers.by("stack_id", ""):
        if has_labels(balancer.spec, Task(spec=task)):
            name = balancer.spec.name
            reason = f"labels that load balancer {name!r} selects"
            yield Requirement(reason, "update", "services", NO_STACK, name)


# --- networks and DNS names


def is_shared_network(network: Network) -> bool:
    """Every namespace may join these networks. Pod security restricts the host network."""
    spec = network.spec
    return not network.stack_id and (spec.name == POD_NETWORK or spec.driver == "host")


@rule("NetworkSpec", "subnet ipv6_subnet")
def _subnets(scope: Scope, spec: NetworkSpec) -> Requirements:
    """Nodes route a subnet to its network, so it could capture their traffic to any address."""
    if spec not in SHARED_NETWORKS.values():
        for subnet in filter(None, (spec.subnet, spec.ipv6_subnet)):
            yield Requirement(f"subnet {subnet}", USE, "subnets", scope.namespace, subnet)


@rule("NetworkSpec", "name")
def _network_count(scope: Scope, spec: NetworkSpec) -> Requirements:
    """All namespaces allocate their subnets from one pool."""
    cluster = scope.cluster
    if cluster.view.networks.by("name", spec.name) or spec in SHARED_NETWORKS.values():
        return
    created = [row for old, row in cluster.tx.networks.written() if old is None]
    rows = filter(None, (cluster.tx.networks.find(row.id) for row in cluster.view.networks))
    own = [row for row in (*rows, *created) if cluster.namespaces.of_object(row) == scope.namespace]
    if len(own) > NETWORKS_MAX:
        reason = f"namespace {scope.namespace!r} would have more than {NETWORKS_MAX} networks"
        yield Requirement(reason, remedy="let services share networks, or remove unused ones")


@rule("NetworkAttachment", "network address")
def _network(scope: Scope, attachment: NetworkAttachment) -> Requirements:
    rows = scope.cluster.networks(attachment.network)
    is_shared = all(map(is_shared_network, rows)) if rows else attachment.network == POD_NETWORK
    if is_shared and not attachment.address:
        return
    reason = f"network {attachment.network!r}"
    if attachment.address:
        reason = f"address {attachment.address} on {reason}"
    for namespace, name in scope.owners(attachment.network, rows):
        yield Requirement(reason, USE, "networks", namespace, name)


@rule(
    "ServiceSpec",
    "name container_name StatefulMode.hostname ContainerSpec.hostname NetworkAttachment.aliases",
)
def _service_dns_names(scope: Scope, spec: ServiceSpec) -> Requirements:
    """The engine resolves a container's hostname before the cluster DNS server is queried."""
    hostnames = [scope.expanded(container.hostname) for container in all_containers(spec.task)]
    if (
        spec.HasField("bare")
        and rules_of(spec).is_kubernetes
        and _has_foreign_plain_client(scope, spec)
    ):
        hostnames.append(spec.name.removeprefix(f"{scope.namespace}_"))
    if spec.stateful.hostname:
        hostnames.append(f"{spec.stateful.hostname}-{VARIABLE}")
    yield from _dns_names(scope, spec.task.networks, hostnames, spec.container_name)


def _has_foreign_plain_client(scope: Scope, spec: ServiceSpec) -> bool:
    """Return whether another namespace has tasks on its networks that query the engine first.

    Only pods with PodOptions query the cluster DNS server first.
    """
    networks = {attachment.network for attachment in spec.task.networks}
    return any(
        attachment.network in networks
        for _, row in scope.foreign("services")
        if not rules_of(row.spec).is_kubernetes
        for attachment in row.spec.task.networks
    )


@rule("LoadBalancerSpec", "name NetworkAttachment.aliases")
def _balancer_dns_names(scope: Scope, spec: LoadBalancerSpec) -> Requirements:
    yield from _dns_names(scope, spec.networks, [])


def _dns_names(
    scope: Scope,
    attachments: Iterable[NetworkAttachment],
    hostnames: list[str],
    container_name: str = "",
) -> Requirements:
    """Check an object's DNS names on networks that it shares with other namespaces.

    Its short name and container name may be used elsewhere too, because each namespace resolves
    its own object first.
    """
    short_name = scope.name.removeprefix(f"{scope.namespace}_").lower()
    for attachment in attachments:
        rows = scope.cluster.networks(attachment.network)
        owners = scope.owners(attachment.network, rows)
        if rows and not owners and all(row.stack_id for row in rows):
            continue
        extra = {name.lower() for name in (*attachment.aliases, *hostnames) if name}
        taken = _names_on(scope, rows) if extra else set()
        for name in sorted({short_name, container_name.lower(), *extra} - {""}):
            is_taken = (name in extra and name in taken) or _is_foreign_ordinal(scope, name)
            if is_taken or _is_outside(scope, name):
                shown = name.replace(VARIABLE, "*")
                reason = f"DNS name {shown!r} on network {attachment.network!r}"
                yield Requirement(reason, USE, "dnsnames", scope.namespace, shown)


def _is_foreign_ordinal(scope: Scope, name: str) -> bool:
    """A service called "db-0" would be found before another namespace's own task "db-0"."""
    base, _, ordinal = name.rpartition("-")
    return ordinal.isdecimal() and any(
        base in {row.spec.name.removeprefix(f"{namespace}_").lower(), row.spec.stateful.hostname}
        for namespace, row in scope.foreign("services")
        if base and row.spec.HasField("stateful")
    )


def _is_outside(scope: Scope, name: str) -> bool:
    """Return whether a DNS name could be meant for another namespace, or for the internet."""
    if "." not in name and "_" not in name:
        return False
    own = scope.namespace.lower()
    others = {other.lower() for other in scope.cluster.namespaces.names()} - {own}
    is_own = name.startswith(f"{own}_")
    if any(
        name.startswith(f"{other}_") and (len(other) > len(own) or not is_own) for other in others
    ):
        return True
    if "." not in name:
        return False
    last = name.rpartition(".")[2]
    is_version = last[:1].isdecimal()  # as in "web-v1.2"; no TLD starts with a digit
    return last in others or not is_version


def _names_on(scope: Scope, networks: list[Network]) -> set[str]:
    """Return the DNS names of other namespaces' objects on these networks."""
    references = {one for network in networks for one in (network.id, network.spec.name)}
    names: set[str] = set()
    for table in ("services", "load_balancers"):
        for namespace, row in scope.foreign(table):
            for one in row.spec.task.networks if table == "services" else row.spec.networks:
                if one.network in references:
                    names.update(one.aliases)
                    names.update((row.spec.name, row.spec.name.removeprefix(f"{namespace}_")))
    return {name.lower() for name in names}


# --- published ports and external addresses


@rule("EndpointSpec", "PortConfig.protocol PortConfig.published PortConfig.mode PortConfig.address")
def _service_ports(scope: Scope, endpoint: EndpointSpec) -> Requirements:
    for port in endpoint.ports:
        is_host_port = port.mode == PUBLISH_MODE_HOST
        if port.address and not is_host_port:
            yield _external_address(scope, port.address)
        else:
            yield from _published(scope, port.protocol, port.published, is_host_port=is_host_port)


@rule("ServiceSpec", "PortConfig.published")
def _loopback_ports(scope: Scope, spec: ServiceSpec) -> Requirements:
    """Its container would get the other namespace's clients as soon as that one's task is gone."""
    for port in spec.endpoint.loopback_ports:
        yield from _published(scope, port.protocol, port.published, only_on=_node_ids(scope, spec))


def _node_ids(scope: Scope, spec: ServiceSpec) -> set[str]:
    """Return the nodes that a service's constraints allow, or all if it has none yet."""
    nodes, rules = scope.cluster.view.nodes, all_constraints(spec.task)
    return {node.id for node in nodes if matches(rules, node)} or set(nodes.by_id())


@rule(
    "LoadBalancerSpec",
    "external_addresses BalancedPort.addresses BalancedPort.protocol BalancedPort.published",
)
def _balancer_ports(scope: Scope, spec: LoadBalancerSpec) -> Requirements:
    for address in (*spec.external_addresses, *(a for port in spec.ports for a in port.addresses)):
        yield _external_address(scope, address)
    for port in spec.ports:
        yield from _published(scope, port.protocol, port.published, is_host_port=False)


@rule("ServiceSpec", "PortConfig.published")
@rule("LoadBalancerSpec", "BalancedPort.port BalancedPort.published")
def _reserved_ports(scope: Scope, spec: ServiceSpec | LoadBalancerSpec) -> Requirements:
    """A container on such a port could pose as the host or as SwarmPy, or lock them out."""
    for claim in port_claims(spec):
        if purpose := scope.cluster.reserved_ports.purpose(claim.key):
            yield Requirement(
                f"port {port_name(*claim.key)} is reserved for {purpose}",
                remedy="publish another port",
                terms=f"{claim.address}/{claim.mode}".encode(),
            )


def _external_address(scope: Scope, address: str) -> Requirement:
    """Nodes intercept all traffic to the address, regardless of its owner (CVE-2020-8554)."""
    reason = f"external address {address}"
    return Requirement(reason, USE, "externaladdresses", scope.namespace, address)


def _published(
    scope: Scope,
    protocol: Any,
    number: int,
    *,
    is_host_port: bool = False,
    only_on: Iterable[str] = (),
) -> Requirements:
    """Several services may use the same host port: the scheduler puts them on different nodes."""
    if not number:
        return
    is_ingress = protocol == PROTOCOL_TCP and number in INGRESS_PORTS
    holders = [namespace for namespace, _ in scope.foreign("routes")] if is_ingress else []
    for namespace, row in (*scope.foreign("services"), *scope.foreign("load_balancers")):
        wanted = row.spec.endpoint.ports if isinstance(row.spec, ServiceSpec) else row.spec.ports
        for port in (*wanted, *row.ports):
            both_on_host = is_host_port and getattr(port, "mode", None) == PUBLISH_MODE_HOST
            if (port.protocol, port.published) == (protocol, number) and not both_on_host:
                holders.append(namespace)
    for namespace, service in scope.foreign("services"):
        loopback = (*service.spec.endpoint.loopback_ports, *service.loopback_ports)
        is_same = any((port.protocol, port.published) == (protocol, number) for port in loopback)
        if is_same and not (only_on and _node_ids(scope, service.spec).isdisjoint(only_on)):
            holders.append(namespace)
    if holders:
        reason = f"port {port_name(protocol, number)} is in use by namespace {min(holders)!r}"
        yield Requirement(reason, remedy="publish another port")


# --- routes


@rule("RouteSpec", "matches priority HttpMatch.hosts RouteTls.acme RouteTls.cluster")
def _hosts(scope: Scope, spec: RouteSpec) -> Requirements:
    """A conflicting host claim that an administrator deployed can be kept, but not widened."""
    dashboard = cluster_settings(scope.cluster.view).dashboard
    for pattern, match in patterns_of(spec):
        if dashboard.enabled and pattern == dashboard.host.lower():
            reason = f"host {pattern!r} is in use by the dashboard"
            yield Requirement(reason, remedy="use another host")
        wanted = "a route without a host" if pattern == ANY_HOST else f"host {pattern!r}"
        terms = RouteSpec(priority=spec.priority, tls=spec.tls, matches=[HttpMatch()])
        terms.matches[0].CopyFrom(match)
        terms.matches[0].hosts[:] = [pattern]
        if claim := scope.cluster.hosts.conflict(pattern, scope.namespace):
            held = "every host" if claim.pattern == ANY_HOST else repr(claim.pattern)
            yield Requirement(
                f"{wanted} conflicts with namespace {claim.namespace!r}, which routes {held}",
                remedy="use another host, or ask a cluster administrator to run: "
                f"swarmpy cluster update --share-host '{claim.pattern}'",
                terms=terms.SerializeToString(deterministic=True),
            )


@rule("RouteSpec", "RouteTls.acme")
def _dns_domains(scope: Scope, spec: RouteSpec) -> Requirements:
    """DNS-01 succeeds for any host of a domain, whether or not it points at this swarm."""
    for host, _ in patterns_of(spec) if spec.tls.acme else ():
        domain = dns_domain_of(host, scope.cluster.view.cluster.acme_dns)
        if domain or is_wildcard(host):
            reason = f"a certificate for {host!r} through the DNS provider"
            yield Requirement(reason, USE, "dnsdomains", scope.namespace, domain or base_name(host))


@rule("RouteSpec", "RouteBackend.service RouteTls.secret")
def _route_targets(scope: Scope, spec: RouteSpec) -> Requirements:
    """A route controls access to its backends and mirrors, so any change needs permission."""
    terms = RouteSpec()
    terms.CopyFrom(spec)
    terms.ClearField("labels")
    data = terms.SerializeToString(deterministic=True)
    for target in (backend.service for backend in spec.backends):
        for namespace, name in scope.owners(target, _services(scope, target)):
            reason = f"backend {target!r}"
            yield Requirement(reason, "update", "services", namespace, name, terms=data)
    if secret := spec.tls.secret:
        for namespace, name in scope.owners(secret, scope.cluster.named("secrets", secret)):
            reason = f"TLS secret {secret!r}"
            yield Requirement(reason, "get", "secrets", namespace, name, terms=data)


@rule("ForwardAuth", "address service")
def _auth_service(scope: Scope, auth: ForwardAuth) -> Requirements:
    """The nodes send requests to the address, and its responses go to the route's clients."""
    if not auth.service or scope.owners(auth.service, _services(scope, auth.service)):
        yield Requirement(
            f"forward authentication at {auth.address!r} is outside namespace {scope.namespace!r}",
            remedy="use a service of this namespace, or ask a cluster administrator to deploy it",
            terms=auth.SerializeToString(deterministic=True),
        )
