"""Entry points of validation: stacks, their objects, and node and cluster updates.

Each `validate_*` function raises one InvalidInput that lists all errors, one per line.
"""

import ipaddress
from collections.abc import Sequence

from swarmpy.core.allocator.ports import addresses_overlap
from swarmpy.core.cluster.settings import check_settings
from swarmpy.core.container.images import RESOLVE_MODES
from swarmpy.core.findings.catalogue import REMOVED_CODES, fail_on_values
from swarmpy.core.findings.policy import NOTHING
from swarmpy.core.findings.risks import RISKS
from swarmpy.core.model.events import port_name
from swarmpy.core.orchestrator.depends_on import check_dependency_cycles
from swarmpy.core.validation.access import check_account, check_role, check_role_binding
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.files import check_data, data_size
from swarmpy.core.validation.mounts import bound_volume_names, check_data_of_volumes
from swarmpy.core.validation.network import check_balancer, check_network, check_policy
from swarmpy.core.validation.placement import check_taint
from swarmpy.core.validation.route import HOST, check_route
from swarmpy.core.validation.service import check_cron_job, check_service
from swarmpy.core.validation.update import check_maintenance
from swarmpy.core.validation.volumes import check_backup_policy, check_volume
from swarmpy.pb.access_pb2 import RoleBindingSpec, RoleSpec
from swarmpy.pb.backups_pb2 import BeforeDeploy
from swarmpy.pb.control_pb2 import UpdateNodeRequest
from swarmpy.pb.specs_pb2 import (
    ClusterSpec,
    ConfigSpec,
    CronJobSpec,
    NetworkSpec,
    SecretSpec,
    ServiceSpec,
    StackSpec,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, Availability, NodeRole, PortConfig

STACK_MAX_BYTES = 32 << 20
"""The contents of all configs and secrets of a stack. A deployment writes them once."""
SPECS_MAX_BYTES = 8 << 20
"""The rest of a stack, except its source. A deployment writes up to five copies: the current and
previous spec of each service, its revision, and the stack's current and previous revision.
"""
SOURCE_MAX_BYTES = 2 << 20
"""The manifest text that is stored with a stack. A deployment writes up to three copies."""
OBJECTS_MAX = 20_000
"""Objects in a stack. With the limits above, its deployment fits into one Raft entry."""
STACK_SETTINGS = frozenset(
    {
        "name",
        "source",
        "labels",
        "silence",
        "fail_on",
        "accept",
        "pausing",
        "colocate",
        "share_paths_with",
        "backup",
        "built_images",
        "resolve_image",
        "inactive_names",
        "entry_points",
    }
)
BATCH_MAX = 1000
"""Maximum configs or secrets in one call. A larger batch blocks the leader for longer."""


def validate_service(spec: ServiceSpec) -> None:
    """Raise InvalidInput if a service spec is invalid."""
    errors = ErrorList()
    check_service(spec, errors)
    errors.raise_any()


def validate_service_update(old: ServiceSpec, new: ServiceSpec) -> None:
    """Raise InvalidInput if `new` is invalid or changes the name or mode of `old`."""
    errors = ErrorList()
    check_service(new, errors)
    _check_same_name(old.name, new.name, "service", errors)
    old_mode, new_mode = old.WhichOneof("mode"), new.WhichOneof("mode")
    if new_mode is not None and new_mode != old_mode:
        remedy = (
            "use another name; or remove it first, which stops its tasks: "
            f"swarmpy service rm {old.name}"
        )
        errors.reject(
            "mode", f"of service {old.name!r} cannot change from {old_mode} to {new_mode}", remedy
        )
    errors.raise_any()


def validate_cron_job(spec: CronJobSpec) -> None:
    """Raise InvalidInput if a cron job spec is invalid."""
    errors = ErrorList()
    check_cron_job(spec, errors)
    errors.raise_any()


def validate_cron_job_update(old: CronJobSpec, new: CronJobSpec) -> None:
    """Raise InvalidInput if `new` is invalid or changes the name of `old`."""
    errors = ErrorList()
    check_cron_job(new, errors)
    _check_same_name(old.name, new.name, "cron job", errors)
    errors.raise_any()


def validate_network(spec: NetworkSpec) -> None:
    """Raise InvalidInput if a network spec is invalid."""
    errors = ErrorList()
    check_network(spec, errors)
    errors.raise_any()


def validate_config(spec: ConfigSpec | SecretSpec) -> None:
    """Raise InvalidInput if a config or secret spec is invalid."""
    errors = ErrorList()
    check_data(spec, errors)
    errors.raise_any()


def validate_configs(specs: Sequence[ConfigSpec | SecretSpec]) -> None:
    """Raise InvalidInput if a batch of configs or secrets is invalid."""
    errors = ErrorList()
    if len(specs) > BATCH_MAX:
        errors.add(
            "specs", f"has {len(specs)} entries", f"at most {BATCH_MAX}", "make several calls"
        )
        errors.raise_any()
    errors.check_unique("specs", [spec.name for spec in specs])
    for i, spec in enumerate(specs):
        check_data(spec, errors.under(f"specs[{i}]"))
    errors.raise_any()


def validate_node_update(request: UpdateNodeRequest) -> None:
    """Raise InvalidInput if a node update is invalid."""
    errors = ErrorList()
    if request.availability not in Availability.values():
        errors.add("availability", "is unknown", "active, pause or drain", "correct it")
    if request.role not in NodeRole.values():
        errors.add("role", "is unknown", "worker or manager", "correct it")
    for name in request.labels_add:
        errors.check_name("labels_add", name)
        if name in request.labels_remove:
            errors.reject("labels_remove", f"has {name!r}, which is also added", "choose one")
    for i, taint in enumerate(request.taints_add):
        check_taint(taint, errors.under(f"taints_add[{i}]"))
        if taint.key in request.taints_remove:
            errors.reject("taints_remove", f"has {taint.key!r}, which is also added", "choose one")
    check_maintenance(request.maintenance, errors.under("maintenance"))
    if (host := request.public_address) and not _is_public_host(host):
        expected = "the IP address or DNS name of one host"
        errors.add("public_address", f"is {host!r}", expected, "omit the port and scheme")
    errors.raise_any()


def _is_public_host(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        domain = host.rpartition(".")[2].lower()  # .swarmpy names the nodes in certificates
        is_name = HOST.fullmatch(host) and len(host) <= 253 and "*" not in host
        return bool(is_name) and not domain.isdecimal() and domain != "swarmpy"
    return not (address.is_unspecified or address.is_multicast or "%" in host)


def validate_cluster_settings(settings: ClusterSpec) -> None:
    """Raise InvalidInput if the cluster settings are invalid."""
    errors = ErrorList()
    check_settings(settings, errors)
    errors.raise_any()


def validate_stack(spec: StackSpec) -> None:
    """Raise InvalidInput if anything in a stack is invalid."""
    stack_errors(spec).raise_any()


def stack_errors(spec: StackSpec) -> ErrorList:
    """Return all validation errors of a stack."""
    errors = ErrorList()
    errors.check_name("name", spec.name)
    _check_size(spec, errors)
    _check_resolve_image(spec, errors)
    _check_fail_on(spec, errors)
    _check_accept(spec, errors)
    for kind, specs in (
        ("services", spec.services),
        ("cron_jobs", spec.cron_jobs),
        ("networks", spec.networks),
        ("volumes", spec.volumes),
        ("configs", spec.configs),
        ("secrets", spec.secrets),
        ("load_balancers", spec.load_balancers),
        ("network_policies", spec.network_policies),
        ("routes", spec.routes),
        ("accounts", spec.accounts),
    ):
        if len(specs) > 1:  # a Kubernetes object is validated as a stack of its own
            errors.check_unique(kind, (item.name for item in specs))
    if spec.HasField("backup"):
        _check_backup(spec, errors.under("backup"))
    bound = bound_volume_names(spec.volumes)
    for service in spec.services:
        at = errors.under(f"services[{service.name}]")
        check_service(service, at)
        check_data_of_volumes(service.task, bound, at)
    for cron_job in spec.cron_jobs:
        at = errors.under(f"cron_jobs[{cron_job.name}]")
        check_cron_job(cron_job, at)
        check_data_of_volumes(cron_job.job.task, bound, at)
    for network in spec.networks:
        check_network(network, errors.under(f"networks[{network.name}]"))
    for config in spec.configs:
        check_data(config, errors.under(f"configs[{config.name}]"))
    for secret in spec.secrets:
        check_data(secret, errors.under(f"secrets[{secret.name}]"))
    for volume in spec.volumes:
        check_volume(volume, errors.under(f"volumes[{volume.name}]"))
    _check_rules(spec, errors)
    _check_roles(spec.roles, spec.role_bindings, errors)
    _check_port_conflicts(spec, errors)
    check_dependency_cycles(spec.services, errors)
    return errors


def _check_backup(spec: StackSpec, errors: ErrorList) -> None:
    check_backup_policy(spec.backup.policy, errors)
    errors.check_unique("paths", spec.backup.paths)
    if spec.backup.before_deploy not in BeforeDeploy.values():
        errors.reject("before_deploy", "is unknown", "use upgrade, always or never")
    if spec.backup.policy.HasField("command"):
        errors.reject("command", "cannot apply to a whole stack", "set it on a named volume")


def _check_fail_on(spec: StackSpec, errors: ErrorList) -> None:
    values = set(spec.fail_on)
    if values and (unknown := values.difference(fail_on_values(), REMOVED_CODES)):
        errors.reject(
            "fail_on", f"has the unknown value {min(unknown)!r}", "use risk, warning or codes"
        )
    if NOTHING in values and len(values) > 1:
        errors.reject("fail_on", "has none together with other values", "remove one or the other")


def _check_accept(spec: StackSpec, errors: ErrorList) -> None:
    if any(entry.code not in RISKS or len(entry.objects) != 1 for entry in spec.accept):
        errors.reject("accept", "has an invalid entry", "give each a risk's code and one object")


def _check_resolve_image(spec: StackSpec, errors: ErrorList) -> None:
    if spec.resolve_image not in {"", *RESOLVE_MODES}:
        errors.reject("resolve_image", "has an unknown value", "use always, changed or never")


def _check_size(spec: StackSpec, errors: ErrorList) -> None:
    files: list[ConfigSpec | SecretSpec] = [*spec.configs, *spec.secrets]
    data_bytes = sum(map(data_size, files))
    source_bytes = len(spec.source.encode())
    lists = [items for field, items in spec.ListFields() if field.name not in STACK_SETTINGS]
    # Object by object, because measuring serializes, and one long call would stall other threads.
    specs_bytes = sum(item.ByteSize() for items in lists for item in items) - data_bytes
    specs_bytes += spec.backup.ByteSize()
    specs_bytes += StackSpec(
        inactive_names=spec.inactive_names, entry_points=spec.entry_points
    ).ByteSize()
    specs_bytes += StackSpec(
        labels=spec.labels, silence=spec.silence, fail_on=spec.fail_on, accept=spec.accept
    ).ByteSize()
    specs_bytes += StackSpec(
        share_paths_with=spec.share_paths_with, pausing=spec.pausing, built_images=spec.built_images
    ).ByteSize()
    for amount, unit, limit in (
        (data_bytes, "bytes in configs and secrets", STACK_MAX_BYTES),
        (specs_bytes, "bytes of specs", SPECS_MAX_BYTES),
        (sum(map(len, lists)), "objects", OBJECTS_MAX),
    ):
        if amount > limit:
            errors.add("stack", f"has {amount} {unit}", f"at most {limit}", "split the stack")
    if source_bytes > SOURCE_MAX_BYTES:
        errors.add("source", f"has {source_bytes} bytes", f"at most {SOURCE_MAX_BYTES}", "omit it")


def validate_roles(roles: Sequence[RoleSpec], bindings: Sequence[RoleBindingSpec]) -> None:
    """Raise InvalidInput if cluster-scoped roles or role bindings are invalid."""
    role_errors(roles, bindings).raise_any()


def role_errors(roles: Sequence[RoleSpec], bindings: Sequence[RoleBindingSpec]) -> ErrorList:
    """Return all validation errors of cluster-scoped roles and role bindings."""
    errors = ErrorList()
    _check_roles(roles, bindings, errors)
    return errors


def _check_roles(
    roles: Sequence[RoleSpec], bindings: Sequence[RoleBindingSpec], errors: ErrorList
) -> None:
    errors.check_unique("roles", (role.name for role in roles))
    errors.check_unique("role_bindings", (binding.name for binding in bindings))
    for role in roles:
        check_role(role, errors.under(f"roles[{role.name}]"))
    for binding in bindings:
        check_role_binding(binding, errors.under(f"role_bindings[{binding.name}]"))


def _check_rules(spec: StackSpec, errors: ErrorList) -> None:
    for account in spec.accounts:
        check_account(account, errors.under(f"accounts[{account.name}]"))
    for balancer in spec.load_balancers:
        check_balancer(balancer, errors.under(f"load_balancers[{balancer.name}]"))
    for policy in spec.network_policies:
        check_policy(policy, errors.under(f"network_policies[{policy.name}]"))
    for route in spec.routes:
        check_route(route, errors.under(f"routes[{route.name}]"))


def _check_same_name(old: str, new: str, kind: str, errors: ErrorList) -> None:
    if new != old:
        errors.reject("name", f"cannot change from {old!r} to {new!r}", f"create a new {kind}")


def _collide(port: PortConfig, other: PortConfig) -> bool:
    """Return whether two published ports with the same number conflict."""
    both_host = port.mode == other.mode == PUBLISH_MODE_HOST
    return not both_host and addresses_overlap(port.address, other.address)


def _check_port_conflicts(spec: StackSpec, errors: ErrorList) -> None:
    """Two services cannot publish the same port, unless both use host mode."""
    owners: dict[str, list[tuple[str, PortConfig]]] = {}
    for service in spec.services:
        for port in service.endpoint.ports:
            if not port.published:
                continue
            name = port_name(port.protocol, port.published)
            others = owners.setdefault(name, [])
            owner = next(
                (service_name for service_name, other in others if _collide(port, other)),
                service.name,
            )
            others.append((service.name, port))
            if owner != service.name:
                errors.reject(
                    f"services[{service.name}].endpoint.ports",
                    f"publishes {name}, which {owner} already publishes",
                    "publish another port",
                )
