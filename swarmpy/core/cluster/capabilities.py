"""The registry of capabilities: named features that a node's version either has or lacks.

A feature that an older node would ignore or misread gets an entry here, and its code calls
`require_capability` for the nodes that take part. The tables and fields that an entry lists need no
such call. They are checked

- by the leader before it stores them (manager/version_gate.py),
- by a follower before it forwards a request that has them (manager/forwarding.py), and
- by the SDK before it sends such a request (client/transport/connection.py).

Names are sent and stored, so a released one never changes. Neither do its tables and fields, which
older nodes that advertise the name would not know: an extension is a new capability. An entry stays
when every supported release has it (`MINIMUM`), because other nodes and stored state name it, and
the leader still records its first use.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from swarmpy.core.model.binds import (
    delivered_mounts,
    has_suffixed_root,
    mounts_project_directory,
    needs_link_check,
)
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes.kubernetes_index import ENDPOINT_KINDS
from swarmpy.core.model.kubernetes.kubernetes_object import INERT_KINDS, configures_webhooks
from swarmpy.core.model.pod import (
    all_containers,
    follows_kubernetes_rules,
    has_sub_paths,
    pid_owner,
)
from swarmpy.errors import WrongState
from swarmpy.pb.join_pb2 import JoinRequest
from swarmpy.pb.objects_pb2 import Config, Node, NodeDescription, Secret
from swarmpy.pb.specs_pb2 import DATA_POLICY_FILES, TaskSpec


@dataclass(frozen=True, slots=True, eq=False)
class Capability:
    """A feature, and the stored or requested data that a manager without it would mishandle."""

    name: str
    description: str
    """What it allows. It follows "cannot" in error messages."""
    tables: tuple[str, ...] = ()
    fields: tuple[str, ...] = ()
    """Each is "Message.field" or "Enum.VALUE", and counts wherever a row or a request has it."""
    values: Mapping[str, Callable[[Any], bool]] | None = None
    """Table -> whether a row uses the feature. For new values of fields that older nodes know."""
    implies: tuple[Capability, ...] = ()
    """Recorded with it, because its controllers use these later, when a manager may be away."""


CAPABILITIES: Final[dict[str, Capability]] = {}
"""Everything that this version has, by name."""


def _register(
    name: str,
    description: str,
    *,
    tables: tuple[str, ...] = (),
    fields: tuple[str, ...] = (),
    values: Mapping[str, Callable[[Any], bool]] | None = None,
    implies: tuple[Capability, ...] = (),
) -> Capability:
    assert name not in CAPABILITIES, f"capability {name} is registered twice"
    CAPABILITIES[name] = Capability(name, description, tables, fields, values, implies)
    return CAPABILITIES[name]


_NEEDED_BY_TASKS: Final[dict[Capability, Callable[[TaskSpec], bool]]] = {}


def _register_for_tasks(
    name: str, description: str, is_used: Callable[[TaskSpec], bool], fields: tuple[str, ...] = ()
) -> Capability:
    """Register a feature of task specs. Every manager needs it, and so does the task's node."""
    values: dict[str, Callable[[Any], bool]] = {
        "services": lambda row: is_used(row.spec.task),
        "cron_jobs": lambda row: is_used(row.spec.job.task),
    }
    capability = _register(name, description, fields=fields, values=values)
    _NEEDED_BY_TASKS[capability] = is_used
    return capability


def capabilities_for(spec: TaskSpec) -> frozenset[Capability]:
    """Return what a node needs to run a task, apart from what every node has."""
    return frozenset(
        capability
        for capability, is_used in _NEEDED_BY_TASKS.items()
        if capability.name not in MINIMUM and is_used(spec)
    )


def _has_long_name(row: Any) -> bool:
    if len(row.spec.name) <= 63:  # a family's name is never longer than the stored one
        return False
    return not isinstance(row, Config | Secret) or len(family_of(row)) > 63


BASE: Final = _register(
    "base",
    "run a swarm",
    tables=(
        "accounts", "certificates", "clusters", "configs", "cron_jobs", "events", "join_tokens",
        "load_balancers", "network_policies", "networks", "nodes", "registry_credentials",
        "revisions", "role_bindings", "roles", "routes", "secrets", "services", "stack_revisions",
        "stacks", "tasks", "volumes",
    ),
)  # fmt: skip
ACME_DNS: Final = _register(
    "acme-dns",
    "obtain certificates through a DNS provider",
    fields=(
        "Cluster.acme_dns", "Certificate.dns_records", "UpdateClusterRequest.acme_dns",
        "UpdateClusterRequest.acme_dns_approve_routes",
    ),
    values={
        "routes": lambda row: row.spec.tls.acme
        and any(host.startswith("*") for match in row.spec.matches for host in match.hosts)
    },
)  # fmt: skip
ACME_EXTERNAL_ACCOUNT: Final = _register(
    "acme-external-account",
    "set an ACME external account",
    # A manager that does not know the field would return its key to clients.
    fields=("Cluster.acme_external_account", "UpdateClusterRequest.acme_external_account"),
)
ACCESS_LOG: Final = _register("access-log", "read the access log")
APPEND_ONLY_REPOSITORIES: Final = _register(
    "append-only-repositories",
    "set whether a repository is append-only",
    fields=("Repository.append_only", "AddRepositoryRequest.append_only"),
)
BACKEND_TLS: Final = _register(
    "backend-tls", "route to a backend that expects TLS", fields=("RouteBackend.tls",)
)
BACKUP_FILES: Final = _register(
    "backup-files", "read the files of a backup", fields=("DownloadBackupOutputRequest.files",)
)
BIND_DIRECTORIES: Final = _register(
    "bind-directories",
    "look for or create the source of a bind mount",
    fields=("Mount.node_ids",),
)
BOUND_VOLUMES: Final = _register(
    "bound-volumes",
    "bind a plain volume to a node, or change the scope of a volume",
    fields=("Volume.binding", "Volume.engine_name", "Volume.implicit"),
)
CA_ROTATION: Final = _register("ca-rotation", "rotate the CA", fields=("Cluster.ca_rotation",))
CANARY_UPDATES: Final = _register(
    "canary-updates", "run a canary", fields=("UpdateConfig.canary", "RolloutStatus.canary")
)
COMPRESSION: Final = _register("compression", "compress responses", fields=("RouteSpec.compress",))
CREDENTIAL_REVOCATION: Final = _register(
    "credential-revocation", "revoke a credential", fields=("Credential.revoked_at_ms",)
)
CUSTOM_SCALE: Final = _register(
    "custom-scale", "scale a custom resource", fields=("KubernetesWrite.replicas_path",)
)
DASHBOARD: Final = _register(
    "dashboard", "enable the dashboard", fields=("DashboardSettings.enabled",)
)
DATA_LOCATIONS: Final = _register(
    "data-locations",
    "record where host paths and anonymous volumes are, or use x-swarmpy.data",
    fields=(
        "Volume.host_path", "Volume.anonymous", "Task.anonymous_volumes", "Task.workload",
        "ContainerSpec.data", "VolumeBinding.VOLUME_BINDING_SHARED",
        "VolumeBinding.VOLUME_BINDING_DISPOSABLE",
    ),
)  # fmt: skip
DATA_WATCH: Final = _register("data-watch", "observe whether a new version changes its data")
DEFERRED_REMOVAL: Final = _register(
    "deferred-removal",
    "keep a service, port or route until a deployment has succeeded",
    fields=(
        "Service.retirement", "Service.retiring_ports", "Route.retiring", "Route.previous_backends",
    ),
)  # fmt: skip
DELIVERED_FILES: Final = _register_for_tasks(
    "delivered-files",
    "deliver a project's edits to a bind directory",
    lambda spec: any(delivered_mounts(spec)),
    fields=("Mount.project", "DataPolicy.DATA_POLICY_PROJECT", "VolumeMove.has_host_paths"),
)
DEPLOYMENT_MESSAGES: Final = _register(
    "deployment-messages", "announce deployments", fields=("AddReceiverRequest.deployments",)
)
DEVICE_NODES: Final = _register(
    "device-nodes", "look for a device", fields=("ContainerSpec.device_node_ids",)
)
DISK_USAGE: Final = _register("disk-usage", "report disk usage or prune")
EXEC_OPTIONS: Final = _register(
    "exec-options",
    "set the user, variables or working directory of a command",
    fields=("ExecRequest.user", "ExecRequest.environment", "ExecRequest.working_dir"),
)
EXTENDED_SCHEDULES: Final = _register(
    "extended-schedules",
    "use a schedule with seconds, '?' or @every",
    values={
        "cron_jobs": lambda row: (
            len(row.spec.schedule.split()) not in {1, 5} or "?" in row.spec.schedule
        )
    },
)
EVENT_OWNERS: Final = _register("event-owners", "select the events of a stack")
FAIL_ON: Final = _register(
    "fail-on", "set x-swarmpy.fail_on", fields=("StackSpec.fail_on", "Stack.fail_on")
)
FORWARD_AUTH: Final = _register(
    "forward-auth", "use forward authentication", fields=("HttpFilter.forward_auth",)
)
GIT_BUILDS: Final = _register(
    "git-builds",
    "build the images of a Git commit",
    fields=("GitCommit.build_log", "GitCommit.pending_build", "PushedImage.build_hashes"),
)
GIT_REBUILDS: Final = _register(
    "git-rebuilds",
    "rebuild the images of a Git commit",
    fields=(
        "FollowAction.FOLLOW_ACTION_REBUILD", "GitSource.rebuild", "GitCommit.is_rebuild",
        "GitCommit.rebuilt_at_ms",
    ),
)  # fmt: skip
HOOK_USERS: Final = _register_for_tasks(
    "hook-users",
    "run a hook as another user or with privileges",
    lambda spec: any(
        hook.user or hook.privileged
        for container in spec.containers
        for hook in (container.post_start, container.pre_stop)
    ),
    fields=("Hook.user", "Hook.privileged"),
)
IMAGE_CLEANUP: Final = _register("image-cleanup", "configure image clean-up")
IMAGE_SUMMARIES: Final = _register("image-summaries", "push an image without exporting it")
IMPERSONATION: Final = _register("impersonation", "impersonate a user")
KUBERNETES_ADDRESS: Final = _register("kubernetes-address", "report the Kubernetes API's address")
KUBERNETES_EVENTS: Final = _register(
    "kubernetes-events",
    "write an Event",
    values={"kubernetes_objects": lambda row: (row.group, row.kind) == ("", "Event")},
)
KUBERNETES_OBJECTS: Final = _register(
    "kubernetes-objects",
    "write Kubernetes objects",
    tables=("kubernetes_objects",),
    fields=("Cluster.kubernetes_format", "WriteKubernetesObjectsRequest.writes"),
)
LARGE_WRITES: Final = _register("large-writes", "write or store large objects")
LONG_NAMES: Final = _register(
    "long-names",
    "use a name that is longer than 63 characters with its namespace",
    values=dict.fromkeys(
        ("accounts", "configs", "load_balancers", "secrets", "services"), _has_long_name
    ),
)
LOOPBACK_PORTS: Final = _register("loopback-ports", "publish a port on a loopback address")
INERT_OBJECTS: Final = _register(
    "inert-objects",
    "store an APIService, CSIDriver or RuntimeClass",  # An older leader would delete it.
    values={"kubernetes_objects": lambda row: (row.group, row.kind) in INERT_KINDS},
)
MAINTENANCE_PAGES: Final = _register(
    "maintenance-pages", "set a maintenance page", fields=("RouteSpec.maintenance_page",)
)
MANUAL_ENDPOINTS: Final = _register(
    "manual-endpoints",
    "write Endpoints or an EndpointSlice",
    values={"kubernetes_objects": lambda row: (row.group, row.kind) in ENDPOINT_KINDS},
)
METRIC_RANGES: Final = _register(
    "metric-ranges",
    "read the metric history of a time range",
    fields=("GetMetricHistoryRequest.since_ms", "GetMetricHistoryRequest.until_ms"),
)
NATIVE_SUB_PATHS: Final = _register_for_tasks(
    "native-sub-paths",
    "mount a sub-path of a volume outside a Kubernetes pod",
    lambda spec: not follows_kubernetes_rules(spec) and has_sub_paths(spec),
)
GIT_SETTINGS: Final = _register(
    "git-settings",
    "change these settings of a stack that follows a Git repository",
    fields=(
        "GitSourceSpec.watch_images", "GitSourceSpec.skip_pre_releases", "GitSourceSpec.build",
        "GitSource.build_allowed", "FollowStackRequest.allow_build", "GitSource.rejected_ids",
        "FollowStackRequest.take_over", "FollowStackRequest.unset_variables",
    ),
)  # fmt: skip
GIT_SOURCES: Final = _register(
    "git-sources",
    "follow a Git repository",
    tables=("git_sources",),
    fields=("FollowStackRequest.stack", "BindSource.repository_path"),
)
NETWORK_GATEWAYS: Final = _register(
    "network-gateways", "move the gateway of a network", fields=("NetworkSpec.gateway",)
)
NODE_WAITS: Final = _register(
    "node-waits", "set x-swarmpy.wait_for_node", fields=("ServiceSpec.wait_for_node_s",)
)
NOTIFICATIONS: Final = _register("notifications", "add a receiver", tables=("receivers",))
ONE_OFF_TASKS: Final = _register(
    "one-off-tasks", "run a one-off task", fields=("Service.one_off", "Task.one_off")
)
OPTIONAL_TIMEZONE: Final = _register("optional-timezone", "start a task without /etc/timezone")
ORPHANED_WORKLOADS: Final = _register(
    "orphaned-workloads",
    "delete a workload without its pods",
    fields=("Service.orphaned", "KubernetesWrite.orphan_workload"),
)
PARTIAL_DEPLOYMENTS: Final = _register(
    "partial-deployments", "deploy single services", fields=("DeployStackRequest.services",)
)
PLANNED_REBOOTS: Final = _register(
    "planned-reboots",
    "plan a reboot, or check a drain",
    fields=(
        "Node.reboot", "Eviction.starts_first", "AdvanceRebootRequest.node",
        "NodeWhatIfRequest.planned", "NodeWhatIfRequest.move_volumes",
    ),
)  # fmt: skip
POD_METADATA: Final = _register(
    "pod-metadata",
    "change the labels or annotations of a running pod",
    fields=("Task.metadata", "Service.pod_metadata"),
)
POOL_LISTS: Final = _register("pool-lists", "list or remove pools")
POD_SECURITY: Final = _register("pod-security", "enforce Pod Security Standards")
PRESERVED_PATHS: Final = _register(
    "preserved-paths", "forward a path as received", fields=("RouteSpec.preserve_path",)
)
PROJECT_FILES: Final = _register_for_tasks(
    "project-files", "mount a directory that travels with its stack", mounts_project_directory
)
PUBLIC_ADDRESSES: Final = _register(
    "public-addresses", "set a node's public address", fields=("UpdateNodeRequest.public_address",)
)
PUSHED_IMAGES: Final = _register(
    "pushed-images",
    "push an image",
    tables=("pushed_images",),
    fields=("Cluster.pushed_images_format",),
)
RETAINED_LOGS: Final = _register(
    "retained-logs",
    "search logs or configure their retention",
    fields=(
        "ClusterSpec.log_retention_s", "LogOptions.grep", "LogOptions.until_ms",
        "LogsRequest.retained", "LogsRequest.stack", "LogsRequest.services",
    ),
)  # fmt: skip
RESTORED_RELEASES: Final = _register(
    "restored-releases",
    "restore a stack whose services ran different revisions",
    fields=("StackRestore.returned",),
)
RESERVED_PORTS: Final = _register(
    "reserved-ports", "reserve a port", fields=("ClusterSpec.reserved_ports",)
)
RESTORE_POINTS: Final = _register(
    "restore-points",
    "make or list restore points",
    fields=("BackupStackRequest.stack", "ListRestorePointsRequest.stack"),
)
ROUTE_CLAIMS: Final = _register(
    "route-claims",
    "keep the precedence of a changed route",
    fields=("Route.claimed_at_ms", "Route.path_specificity"),
)
SCOPED_LOGINS: Final = _register(
    "scoped-logins",
    "limit a registry login to a path or a namespace",
    fields=(
        "RegistryCredential.namespace", "LoginRegistryRequest.namespace",
        "ListRegistriesRequest.namespace", "LogoutRegistryRequest.namespace",
    ),
    values={"registry_credentials": lambda row: "/" in row.registry},
)  # fmt: skip
SERVICE_DRY_RUN: Final = _register("service-dry-run", "check a service without writing it")
SHARED_PID: Final = _register_for_tasks(
    "shared-pid",
    "share a PID namespace between containers",
    lambda spec: any(map(pid_owner, all_containers(spec))),
)
STANDALONE_OBJECTS: Final = _register(
    "standalone-objects",
    "create an object in a namespace without a manifest",
    fields=(
        "Config.standalone", "CronJob.standalone", "Network.standalone", "Secret.standalone",
        "Service.standalone", "Volume.standalone", "CreateConfigRequest.in_stack",
        "CreateSecretRequest.in_stack",
    ),
)  # fmt: skip
SINGLE_SIGN_ON: Final = _register(
    "single-sign-on", "set up single sign-on", fields=("Cluster.sso", "Account.sso")
)
STACK_DIRECTORIES: Final = _register(
    "stack-directories",
    "seed a stack's own directory, or mount it under pod security",
    fields=("BindDirectory.local_digest",),
    values={
        "services": lambda row: needs_link_check(row.spec.task, row.pod_security),
        "cron_jobs": lambda row: needs_link_check(row.spec.job.task, row.pod_security),
    },
)
STACK_VARIABLES: Final = _register(
    "stack-variables",
    "change the variables of a stack",
    tables=("stack_variables",),
    fields=("UpdateStackVariablesRequest.stack",),
)
STOPPED_SERVICES: Final = _register(
    "stopped-services",
    "stop or start a service",
    fields=(
        "Service.stopped", "CronJob.stopped", "DependencyStatus.after_stop",
        "SetStoppedRequest.stack", "SetStoppedRequest.services", "SetStoppedRequest.stopped",
    ),
)  # fmt: skip
SUB_PATHS: Final = _register("sub-paths", "mount a sub-path of a volume")
TMPFS_OPTIONS: Final = _register_for_tasks(
    "tmpfs-options",
    "set options of a tmpfs other than its size and mode",
    lambda spec: any(
        mount.tmpfs_options for container in all_containers(spec) for mount in container.mounts[:]
    ),
    fields=("Mount.tmpfs_options",),
)
TRANSFERS: Final = _register("transfers", "transfer images or volumes")
TRUSTED_HEADERS: Final = _register(
    "trusted-headers", "accept identity headers from a proxy", fields=("RouteSpec.trusted_headers",)
)
TRUSTED_PROXIES: Final = _register(
    "trusted-proxies", "trust an HTTP proxy", fields=("ClusterSpec.trusted_proxies",)
)
RESTRICTED_PARTS: Final = _register(
    "restricted-parts",
    "keep the access restrictions of an earlier version",
    fields=("Route.restricted_parts",),
)
TASK_PREFIXES: Final = _register(
    "task-prefixes", "keep the path prefixes of an earlier version", fields=("Route.task_prefixes",)
)
UNDECLARED_PORTS: Final = _register("undeclared-ports", "forward a port that is not declared")
UNHEALTHY_POLICIES: Final = _register(
    "unhealthy-policies",
    "set x-swarmpy.replace_unhealthy",
    fields=("UnhealthyPolicy.wait_s",),
    values={"services": lambda row: row.spec.replace_unhealthy.never},
)
USERS: Final = _register("users", "add a user", fields=("Account.user",))
VOLUME_BACKUPS: Final = _register(
    "volume-backups",
    "use a backup repository",
    tables=("repositories",),
    fields=("VolumeSpec.backup", "Volume.backup", "Volume.restore", "Volume.last_restore"),
)
STACK_BACKUPS: Final = _register(
    "stack-backups",
    "back up a whole stack or a host path",
    fields=("StackSpec.backup", "Stack.backup", "Stack.backup_directories"),
    implies=(VOLUME_BACKUPS,),
)
VOLUME_HOLDS: Final = _register(
    "volume-holds", "back up, restore or hold a volume", fields=("Volume.hold",)
)
STACK_RESTORES: Final = _register(
    "stack-restores",
    "restore a stack",
    fields=("Stack.restore", "Stack.last_restore", "StackRevision.has_restored_data"),
)
VOLUME_MOVES: Final = _register("volume-moves", "move a volume", fields=("Volume.move",))
VOLUME_SIZES: Final = _register(
    "volume-sizes", "measure volumes", fields=("ListVolumesRequest.measure",)
)
VOLUME_STANDBYS: Final = _register(
    "volume-standbys",
    "keep a standby copy of a volume",
    fields=(
        "VolumeSpec.standby", "Volume.storage", "Volume.standby", "VolumeMove.kind",
        "VolumeMove.snapshot_at_ms", "VolumeCopy.engine_name", "VolumeCopy.storage",
        "VolumeCopy.from_standby", "VolumeCopy.snapshot_id",
    ),
    implies=(BOUND_VOLUMES,),  # a conversion sets Volume.engine_name
)  # fmt: skip
WEBHOOKS: Final = _register(
    "webhooks",
    "configure an admission or conversion webhook",
    values={"kubernetes_objects": configures_webhooks},
)
NON_ROOT_PODS: Final = _register_for_tasks(
    "non-root-pods",
    "enforce runAsNonRoot",
    lambda spec: spec.pod.is_strict and any(one.run_as_non_root for one in all_containers(spec)),
)
NAMESPACE_DATA: Final = _register_for_tasks(
    "namespace-data",
    "separate a namespace from the data of an earlier one",
    has_suffixed_root,
    fields=("Stack.directory_suffix", "Stack.has_earlier_data", "HandOverDataRequest.stack"),
)
PLAIN_FILES: Final = _register_for_tasks(
    "plain-files",
    "treat a mount as plain files",
    lambda spec: any(DATA_POLICY_FILES in one.data.values() for one in all_containers(spec)),
    fields=("DataPolicy.DATA_POLICY_FILES",),
)
RECORDED_REVISIONS: Final = _register(
    "recorded-revisions",
    "record a command in a stack's history",
    fields=("RevisionOutcome.REVISION_OUTCOME_RECORDED",),
)
UMASK: Final = _register_for_tasks(
    "umask",
    "set a umask",
    lambda spec: any(one.host.HasField("umask") for one in all_containers(spec)),
    fields=("HostOptions.umask",),
)
RISK_CONSENT: Final = _register("risk-consent", "refuse a change that has a risk")

RELEASE_0_7: Final = frozenset({
    "access-log", "acme-dns", "acme-external-account", "append-only-repositories", "backend-tls",
    "backup-files", "base", "bind-directories", "bound-volumes", "ca-rotation", "canary-updates",
    "compression", "credential-revocation", "custom-scale", "dashboard", "data-locations",
    "data-watch", "deferred-removal", "delivered-files", "deployment-messages", "device-nodes",
    "disk-usage", "event-owners", "exec-options", "extended-schedules", "fail-on", "forward-auth",
    "git-builds", "git-rebuilds", "git-settings", "git-sources", "hook-users", "image-cleanup",
    "image-summaries", "impersonation", "inert-objects", "kubernetes-address", "kubernetes-events",
    "kubernetes-objects", "large-writes", "long-names", "loopback-ports", "maintenance-pages",
    "manual-endpoints", "metric-ranges", "native-sub-paths", "network-gateways", "node-waits",
    "notifications", "one-off-tasks", "optional-timezone", "orphaned-workloads",
    "partial-deployments", "planned-reboots", "pod-metadata", "pod-security", "pool-lists",
    "preserved-paths", "project-files", "public-addresses", "pushed-images", "reserved-ports",
    "restore-points", "restored-releases", "restricted-parts", "retained-logs", "route-claims",
    "scoped-logins", "service-dry-run", "shared-pid", "single-sign-on", "stack-backups",
    "stack-directories", "stack-restores", "stack-variables", "standalone-objects",
    "stopped-services", "sub-paths", "task-prefixes", "tmpfs-options", "transfers",
    "trusted-headers", "trusted-proxies", "undeclared-ports", "unhealthy-policies", "users",
    "volume-backups", "volume-holds", "volume-moves", "volume-sizes", "volume-standbys", "webhooks",
})  # fmt: skip
"""What that release advertises. This set never changes."""
MINIMUM: Final = RELEASE_0_7
"""What the oldest release has that may be in a swarm with this version.

The leader admits no node with less, so these need no check. The stored description of a node can
have less, if it has not connected since it joined or since an upgrade with all nodes stopped. Such
a node takes part in nothing until it connects, and by then it has them.
"""


def capabilities_of(node: NodeDescription | JoinRequest) -> frozenset[str]:
    """Return the names of what a node has, or will have when the leader admits it."""
    return MINIMUM.union(node.capabilities)


def require_supported_release(name: str, node: NodeDescription | JoinRequest) -> None:
    """Raise WrongState if a node that joins or connects is too old for this swarm."""
    if not MINIMUM.issubset(node.capabilities):
        # The remedy is in the message, which is all that the node's status and event keep.
        raise WrongState(
            f"{name} runs a version of SwarmPy before 0.7, which cannot be in a swarm with this "
            "version; upgrade it to the leader's version",
            remedy="run the new version's install.sh on that host, and then, if it is already a "
            "member, swarmpy upgrade --force; see docs/operations/upgrades.md",
        )


def has_capability(node: Node, capability: Capability) -> bool:
    return capability.name in MINIMUM or capability.name in node.description.capabilities


def require_capability(nodes: Iterable[Node], capability: Capability) -> None:
    """Raise WrongState, naming the nodes, unless all have the capability."""
    if lacking := [node for node in nodes if not has_capability(node, capability)]:
        names = (node.description.hostname or node.id for node in lacking)
        raise missing_capability(names, capability)


def missing_capability(node_names: Iterable[str], capability: Capability) -> WrongState:
    """Return the error for nodes that lack a capability."""
    return WrongState(
        f"cannot {capability.description}: these nodes lack the capability "
        f"{capability.name}, because they run an older version or have never connected: "
        + ", ".join(sorted(node_names)),
        remedy="upgrade and start them (docs/operations/upgrades.md), "
        "or drain and remove those that you no longer need: swarmpy node rm",
    )


def require_known(required: Iterable[str], holder: str) -> None:
    """Raise WrongState if this version lacks a capability that the state in `holder` uses."""
    if unknown := sorted(set(required) - CAPABILITIES.keys()):
        raise WrongState(
            f"{holder} uses capabilities that this version of SwarmPy lacks: {', '.join(unknown)}",
            remedy="use the newer version; see docs/operations/upgrades.md",
        )
