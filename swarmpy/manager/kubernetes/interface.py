"""The Kubernetes logic that a manager needs. The daemon injects `swarmpy.kubernetes.backend`.

The manager stores objects, authorizes writes, applies derivations and deletes what is no longer
derived. The backend knows the schemas and the translations, and its functions are pure,
except for those that call webhooks.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from swarmpy.core.model.kubernetes.kubernetes_index import index_terms, kind_term
from swarmpy.core.model.kubernetes.kubernetes_object import Object, key_of, object_key
from swarmpy.core.storage.standby.quota import PoolLimit
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import ClaimState, KubernetesObject, ResourceDefaults, Service, Volume
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class ObjectSet:
    """The stored Kubernetes objects, including the changes of the write that is being decided.

    `object_of(row)` decodes a row. A row that is being written has its old `version`, or 0, so a
    cache must be keyed by `row.json`.
    """

    def __init__(
        self, view: View, written: Mapping[str, KubernetesObject | None] | None = None
    ) -> None:
        self.view = view
        """The native objects, without the changes of the write."""
        self.written = dict(written or {})
        """Key -> the new row, or None if it is deleted."""

    def get(self, group: str, kind: str, namespace: str, name: str) -> KubernetesObject | None:
        key = object_key(group, kind, namespace, name)
        if key in self.written:
            return self.written[key]
        rows = self.view.kubernetes_objects.by("key", key)
        return next((row for row in rows if not row.tombstone), None)

    def list(
        self, group: str, kind: str, namespace: str | None = None
    ) -> Sequence[KubernetesObject]:
        """Return the objects of a kind, sorted by namespace and name. None means all namespaces."""
        if namespace is not None:
            return self.find(kind_term(group, kind, namespace))
        stored = self.view.kubernetes_objects.by("kind", f"{group}/{kind}")
        rows = [row for row in stored if not row.tombstone and key_of(row) not in self.written]
        rows += (
            row for row in self.written.values() if row and (row.group, row.kind) == (group, kind)
        )
        return sorted(rows, key=key_of)

    def find(self, term: str) -> Sequence[KubernetesObject]:
        """Return the objects that have one of the terms in `kubernetes_index`, sorted by key."""
        stored = self.view.kubernetes_objects.by("term", term)
        rows = [row for row in stored if not row.tombstone and key_of(row) not in self.written]
        rows += (row for row in self.written.values() if row and term in index_terms(row))
        return sorted(rows, key=key_of)


@dataclass(slots=True)
class VolumeChanges:
    """What a claim, StatefulSet or PersistentVolume changes in volumes that it may not own."""

    states: dict[str, ClaimState] = field(default_factory=dict)
    """The name of a volume, which the same derivation may create -> its new `claim`."""
    create: list[Volume] = field(default_factory=list)
    """The claims of a StatefulSet's slots. Their ids are empty."""
    remove: list[Volume] = field(default_factory=list)
    claim_ref: Object | None = None
    """The new `spec.claimRef` of the PersistentVolume that is derived."""
    is_reclaimed: bool = False
    """The PersistentVolume that is derived is to be deleted, because its data was."""

    def set_state(self, volume: Volume, state: ClaimState) -> None:
        if volume.claim != state:
            self.states[volume.spec.name] = state

    def __bool__(self) -> bool:
        return bool(self.states or self.create or self.remove or self.claim_ref)


@dataclass(frozen=True, slots=True)
class Derivation:
    """The native objects that one stored object should have."""

    request: ApplyObjectsRequest | None = None
    """Everything that the object owns. What it owned before and is missing here is removed. None
    leaves its native objects as they are. No two objects may derive the same native object, so the
    effects of an autoscaler, a budget or a Service on a workload belong in the workload's request.
    """
    waiting: str = ""
    """Why the object has not taken full effect: 'secret "db" not found'. It is also recorded as a
    warning event, and must not contain a Secret's value.
    """
    reason: str = "Waiting"
    """The reason of that event."""
    warnings: Sequence[Finding | str] = ()
    """Returned to the client that writes the object."""
    requires: Sequence[AccessQuestion] = ()
    """Additional permissions that its authors need, such as `get` on a Secret whose values the
    request contains.
    """
    template_hash: str = ""
    """Identifies a workload's pod template. While it is unchanged, the task spec is kept."""
    volumes: VolumeChanges = field(default_factory=VolumeChanges)
    """Applied even if `request` is None or unchanged."""


@dataclass(frozen=True, slots=True)
class AdmissionRequest:
    """One user's change of one object, as admission webhooks are told about it."""

    target: KubernetesObject
    """Names the object. Only its group, kind, resource, namespace and name are used."""
    api_version: str
    """The version that the client used."""
    object: Object | None
    """The whole object, also for a subresource. None for a deletion."""
    old: Object | None
    user: str
    groups: Sequence[str]
    dry_run: bool
    subresource: str = ""

    @property
    def operation(self) -> str:
        return "DELETE" if self.object is None else "CREATE" if self.old is None else "UPDATE"


class KubernetesWebhooks(Protocol):
    """The coroutines wait for other servers, so they must not run inside a transaction.

    They raise InvalidInput or PermissionDenied for a denial, and SwarmPyError for a failed call.
    """

    def is_called(self, request: AdmissionRequest, objects: ObjectSet) -> bool:
        """Return whether any admission webhook matches a request."""

    def needs_administrator(self, obj: Object, old: Object | None) -> bool:
        """Return whether a valid configuration or definition changes what is called, or when."""

    def served_versions(self, target: KubernetesObject, objects: ObjectSet) -> Sequence[str]:
        """Return each `apiVersion` of an object's kind, the stored one first."""

    async def mutate(self, request: AdmissionRequest, objects: ObjectSet) -> Object | None:
        """Call the mutating webhooks in order, and return the request's object as they left it."""

    async def validate(self, request: AdmissionRequest, objects: ObjectSet) -> None:
        """Call the validating webhooks concurrently."""

    async def check(self, objects: ObjectSet, now_ms: int) -> None:
        """Connect to each admission webhook that has had time to start, and send no request."""

    async def convert(
        self,
        target: KubernetesObject,
        items: Sequence[Object],
        api_version: str,
        objects: ObjectSet,
    ) -> list[Object]:
        """Return objects of the kind of `target` in another version."""


class KubernetesBackend(Protocol):
    @property
    def webhooks(self) -> KubernetesWebhooks: ...

    def resource_of(self, group: str, kind: str, objects: ObjectSet) -> tuple[str, bool]:
        """Return a kind's plural name and whether it is namespaced.

        Raises:
            InvalidInput: objects of this kind cannot be stored.
        """

    def has_status_subresource(self, obj: Object, objects: ObjectSet) -> bool:
        """Return whether a custom resource's status has its own permission."""

    def replicas_paths(self, obj: Object, objects: ObjectSet) -> set[str]:
        """Return the fields that a write of the scale subresource may set, in any version."""

    def admit(
        self, obj: Object, old: Object | None, objects: ObjectSet, *, lenient: bool = False
    ) -> Object:
        """Validate an object and return what to store. `objects` does not include it yet.

        `lenient` is the field of `KubernetesWrite`.

        Raises:
            InvalidInput, PermissionDenied: it is refused.
        """

    def resource_defaults(self, view: View, namespace: str) -> ResourceDefaults:
        """Return the defaults of a namespace's LimitRanges for containers."""

    def check_limits(self, tx: Transaction, namespace: str) -> None:
        """Check the native objects that `tx` writes against the namespace's quotas and LimitRanges.

        Raises:
            PermissionDenied: it increases the usage, and a limit does not allow that.
        """

    def pool_limits(self, view: View, namespace: str) -> dict[str, PoolLimit]:
        """Return by volume id what the namespace's quota means for its pools."""

    def derive(self, row: KubernetesObject, objects: ObjectSet) -> Derivation:
        """Return the native objects of a stored object.

        It is called when the object is written, when `dependents` names it, and repeatedly while
        it is waiting. A result is applied if it has changed.

        Raises:
            InvalidInput: the object is invalid whatever else exists. A write of it is refused.
        """

    def dependents(self, row: KubernetesObject, objects: ObjectSet) -> Iterable[KubernetesObject]:
        """Return the objects whose derivation may depend on this state of `row`."""

    def is_from_manifest(self, service: Service) -> bool:
        """Return whether a service may have been made from a Kubernetes manifest."""

    def unmigrated(self, view: View, namespace: str) -> Iterable[Object]:
        """Return the objects that ApplyObjects created in a namespace and that have no row yet."""

    def reflect(self, row: KubernetesObject, before: View, after: View) -> Object | None:
        """Return the object with the changes that a native command made to its derived objects.

        Each view holds only those objects and their stack. None means that the native objects can
        no longer be described by the row, which is then dropped.
        """
