"""The store's schema: its tables, their row types and their secondary indexes."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet

from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes.claims import persistent_volume_name
from swarmpy.core.model.kubernetes.kubernetes_index import index_terms
from swarmpy.core.model.kubernetes.kubernetes_object import key_of
from swarmpy.core.model.labels import first_label, label_strings
from swarmpy.core.model.references import files_of, networks_of
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.standby import has_standby_work, standby_holder_ids
from swarmpy.core.model.volumes import (
    bound_path,
    lookup_keys,
    mounted_volumes,
    workloads_using,
)
from swarmpy.core.routes.reports.status import match_keys
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.notifications_pb2 import Receiver
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_RUNNING,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    Account,
    Certificate,
    Cluster,
    Config,
    CronJob,
    Event,
    JoinToken,
    KubernetesObject,
    LoadBalancer,
    Network,
    NetworkPolicy,
    Node,
    RegistryCredential,
    Revision,
    Role,
    RoleBinding,
    Route,
    Secret,
    Service,
    Stack,
    StackRevision,
    Task,
    Volume,
)
from swarmpy.pb.stack_variables_pb2 import StackVariables
from swarmpy.pb.transaction_pb2 import Changes
from swarmpy.pb.types_pb2 import TASK_STATE_NEW

type Row = (
    Cluster
    | Node
    | Service
    | Task
    | Network
    | Config
    | Secret
    | Stack
    | JoinToken
    | Event
    | CronJob
    | Revision
    | StackRevision
    | Volume
    | RegistryCredential
    | LoadBalancer
    | Route
    | NetworkPolicy
    | Account
    | Role
    | RoleBinding
    | Certificate
    | KubernetesObject
    | PushedImage
    | Repository
    | Receiver
    | GitSource
    | StackVariables
)

type ValuesOf = Callable[[Any], Collection[str]]
"""Returns the index values of a row."""


@dataclass(frozen=True, slots=True)
class Schema:
    """One table: its name, its field in `Changes`, and its indexes."""

    name: str
    field: str
    row: type[Row]
    indexes: Mapping[str, ValuesOf]
    immutable_indexes: frozenset[str] = frozenset()
    """Indexes on fields that never change, which need no update when a row is replaced."""
    has_id_prefixes: bool = True
    """Whether a unique prefix of an id refers to a row."""


_SPEC_NAME: ValuesOf = lambda row: (row.spec.name,)  # noqa: E731
_STACK: ValuesOf = lambda row: (row.stack_id,)  # noqa: E731
_OF_STACK: Mapping[str, ValuesOf] = {"name": _SPEC_NAME, "stack_id": _STACK}
_FILES: Mapping[str, ValuesOf] = {
    **_OF_STACK,
    "family": lambda row: (family_of(row),),  # all versions of one file
}


def _rollout_phases(service: Service) -> tuple[str, ...]:
    """Return the unfinished phases of a service's rollout in which the leader does I/O."""
    pull = service.rollout.image_pull
    if service.rollout.canary.state == CANARY_STATE_RUNNING:
        return ("canary",)
    return ("pulling",) if pull.node_ids and not pull.complete else ()


def _response_states(service: Service) -> tuple[str, ...]:
    """Return the reasons for which the leader follows a service's responses."""
    is_changing = service.rollout.state in {ROLLOUT_STATE_UPDATING, ROLLOUT_STATE_ROLLING_BACK}
    is_changing |= service.HasField("retirement")
    return ("changing",) * is_changing + ("errors",) * service.HasField("error_responses")


def _volume_kind(volume: Volume) -> tuple[str, ...]:
    derived = tuple(name for name in ("host_path", "anonymous") if volume.HasField(name))
    return derived or (("binds_path",) if bound_path(volume.spec) else ())


SCHEMAS: tuple[Schema, ...] = (
    Schema("clusters", "cluster", Cluster, {}),
    Schema(
        "nodes",
        "node",
        Node,
        {"manager": lambda node: ("yes",) if node.HasField("manager") else ()},
    ),
    Schema(
        "services",
        "service",
        Service,
        {
            "name": _SPEC_NAME,
            # A one-off task is in a stack's namespace, but is not one of the stack's services.
            "stack_id": lambda service: () if is_one_off(service) else _STACK(service),
            "one_off": lambda service: ("yes",) if is_one_off(service) else (),
            "depends_on": lambda service: {wait.service for wait in service.spec.depends_on},
            "cron_job_id": lambda service: (service.cron_job_id,) if service.cron_job_id else (),
            "file": lambda service: files_of((service.spec, service.previous_spec)),
            "network": lambda service: networks_of((service.spec, service.previous_spec)),
            "volume": lambda service: tuple(mounted_volumes(service.spec.task)),
            "update": lambda service: (
                ("paused",) if service.rollout.state == ROLLOUT_STATE_PAUSED else ()
            ),
            "has_bind_mount": lambda service: (
                ("yes",) if any(True for _ in bind_mounts(service.spec.task)) else ()
            ),
            "has_volume_error": lambda service: ("yes",) if service.volume_error else (),
            "rollout": _rollout_phases,
            "responses": _response_states,
            "prioritized": lambda service: ("yes",) if service.spec.task.priority else (),
            "published": lambda service: {
                str(port.published) for port in (*service.ports, *service.spec.endpoint.ports)
            },
            "stopped": lambda service: (service.id,) if service.stopped else (),
            "retiring_in": lambda service: (
                _STACK(service)
                if (service.HasField("retirement") or service.retiring_ports)
                and not service.removing
                else ()
            ),
        },
    ),
    Schema(
        "revisions",
        "revision",
        Revision,
        {
            "service_id": lambda row: (row.service_id,),
            "file": lambda row: files_of((row.spec,)),
            "responses": lambda row: ("failed",) if row.verdict.response_failure else (),
        },
    ),
    Schema(
        "cron_jobs",
        "cron_job",
        CronJob,
        {
            "name": _SPEC_NAME,
            "stack_id": _STACK,
            "file": lambda row: files_of((row.spec.job,)),
        },
    ),
    Schema(
        "tasks",
        "task",
        Task,
        {
            "service_id": lambda task: (task.service_id,),
            "node_id": lambda task: (task.node_id,),
            "to_allocate": lambda task: ("yes",) if task.status.state == TASK_STATE_NEW else (),
            # Most tasks have no address, and iterating an empty field is four times slower than
            # testing it.
            "network_id": lambda task: (
                [one.network_id for one in task.addresses] if task.addresses else ()
            ),
            "label": label_strings,
        },
        frozenset({"service_id"}),
    ),
    Schema("networks", "network", Network, _OF_STACK),
    Schema(
        "load_balancers",
        "load_balancer",
        LoadBalancer,
        {**_OF_STACK, "selects": lambda row: {first_label(row.spec.selector)} - {""}},
    ),
    Schema(
        "routes",
        "route",
        Route,
        {
            **_OF_STACK,
            "asked": match_keys,
            "backend": lambda route: {
                *(backend.service for backend in route.spec.backends),
                *filter(
                    None,
                    (
                        one.forward_auth.service
                        for part in (route.spec, *route.restricted_parts)
                        for one in part.filters
                    ),
                ),
            },
        },
    ),
    Schema("certificates", "certificate", Certificate, {"host": lambda row: (row.host,)}),
    Schema("network_policies", "network_policy", NetworkPolicy, _OF_STACK),
    Schema("accounts", "account", Account, _OF_STACK),
    Schema("roles", "role", Role, _OF_STACK),
    Schema("role_bindings", "role_binding", RoleBinding, _OF_STACK),
    Schema("configs", "config", Config, _FILES, frozenset({"stack_id"})),
    Schema("secrets", "secret", Secret, _FILES, frozenset({"stack_id"})),
    Schema(
        "volumes",
        "volume",
        Volume,
        {
            "name": lookup_keys,
            "workload": workloads_using,
            "anonymous_slot": lambda volume: (
                (f"{volume.anonymous.workload}.{volume.anonymous.slot}",)
                if volume.HasField("anonymous")
                else ()
            ),
            "kind": _volume_kind,
            "engine_name": lambda volume: (volume.engine_name,) if volume.engine_name else (),
            "origin_stack": lambda volume: (volume.origin_stack,) if volume.origin_stack else (),
            "persistent_volume": lambda volume: tuple(
                filter(None, [persistent_volume_name(volume)])
            ),
            "stack_id": _STACK,
            "service_id": lambda volume: (volume.service_id,),
            "made_like": lambda volume: (volume.made_like,) if volume.made_like else (),
            "node_id": lambda volume: tuple(volume.node_ids),
            "candidate_node_id": lambda volume: tuple(volume.candidate_node_ids),
            "has_backup": lambda volume: (
                ("yes",) if volume.spec.HasField("backup") or volume.backup.schedule else ()
            ),
            "has_copy_check": lambda volume: ("yes",) if volume.HasField("copy_check") else (),
            "has_restore": lambda volume: (
                ("yes",) if volume.HasField("restore") and not volume.removing else ()
            ),
            "has_copies": lambda volume: ("yes",) if volume.copies else (),
            "copy_node_id": lambda volume: tuple(dict.fromkeys(c.node_id for c in volume.copies)),
            "has_standby_work": lambda volume: ("yes",) if has_standby_work(volume) else (),
            "standby_holder_id": standby_holder_ids,
        },
    ),
    Schema(
        "stacks",
        "stack",
        Stack,
        {
            "name": lambda stack: (stack.name,),
            "removing": lambda stack: ("yes",) if stack.removing else (),
            "has_backup": lambda stack: (
                ("yes",) if stack.HasField("backup") or stack.backup_status.schedule else ()
            ),
            "has_restore": lambda stack: ("yes",) if stack.HasField("restore") else (),
            "has_dropped_restore": lambda stack: ("yes",) if stack.last_restore.stopped_ids else (),
        },
        has_id_prefixes=False,  # users know only the name, and a short one could match another id
    ),
    Schema(
        "stack_revisions",
        "stack_revision",
        StackRevision,
        {"stack_id": _STACK, "file": lambda row: (*row.config_ids, *row.secret_ids)},
    ),
    Schema(
        "registry_credentials",
        "registry_credential",
        RegistryCredential,
        {"registry": lambda row: (row.registry,)},
    ),
    Schema(
        "kubernetes_objects",
        "kubernetes_object",
        KubernetesObject,
        {
            "key": lambda row: (key_of(row),),
            "kind": lambda row: (f"{row.group}/{row.kind}",),
            "namespace": lambda row: (row.namespace,),
            "term": index_terms,
            "owner_id": lambda row: set(row.owner_ids),
            "derived": lambda row: {f"{item.kind}/{item.name}" for item in row.derived},
            "waiting": lambda row: ("yes",) if row.waiting or row.deleted_at_ms else (),
        },
        frozenset({"key", "kind", "namespace"}),
    ),
    Schema(
        "pushed_images",
        "pushed_image",
        PushedImage,
        {
            "namespace": lambda row: (row.namespace,),
            "subject": lambda row: (f"{row.namespace}/{row.content_id}",),
        },
        frozenset({"namespace", "subject"}),
    ),
    Schema("repositories", "repository", Repository, {"name": lambda row: (row.name,)}),
    Schema("receivers", "receiver", Receiver, {"name": lambda row: (row.name,)}),
    Schema("git_sources", "git_source", GitSource, {"name": lambda row: (row.name,)}),
    Schema("stack_variables", "stack_variables", StackVariables, {"name": lambda row: (row.name,)}),
    Schema("join_tokens", "join_token", JoinToken, {}),
    Schema("events", "event", Event, {"object_id": lambda event: (event.object_id,)}),
)

BY_NAME: Mapping[str, Schema] = {schema.name: schema for schema in SCHEMAS}
BY_FIELD: Mapping[str, Schema] = {schema.field: schema for schema in SCHEMAS}


def rows_in(changes: Changes) -> list[tuple[str, list[Any]]]:
    """Return (table name, written rows) pairs in the order of `SCHEMAS`."""
    assert not len(UnknownFieldSet(changes)), "a newer version wrote to a table that this one lacks"
    found = {field.name: rows for field, rows in changes.ListFields()}
    return [(schema.name, found[schema.field][:]) for schema in SCHEMAS if schema.field in found]
