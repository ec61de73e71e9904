"""Writes derivations and deletions of Kubernetes objects to the native tables."""

from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.fields import outermost, set_fields
from swarmpy.core.model.kubernetes.first_release_pods import is_same_template
from swarmpy.core.model.kubernetes.kubernetes_object import FORMAT, display_name, object_of
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.stack.services import FIELDS as POLICY_FIELDS
from swarmpy.errors import AlreadyExists, InvalidInput
from swarmpy.manager.api.objects import apply_request
from swarmpy.manager.api.volumes import reclaim_volume, users_of
from swarmpy.manager.auth.pod_security import task_template
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.kubernetes.derived import (
    TABLE_OF_KIND,
    Part,
    has_lost_main_part,
    is_released,
    keep_unchanged_fields,
    mark_applied,
    mergeable_spec,
    native_rows,
    owned_parts,
    owners_of,
    parts_of,
    request_hash,
    request_to_apply,
    set_parts,
    specs_in,
)
from swarmpy.manager.kubernetes.interface import (
    Derivation,
    KubernetesBackend,
    ObjectSet,
    VolumeChanges,
)
from swarmpy.manager.kubernetes.orphans import orphaned_service
from swarmpy.manager.kubernetes.pod_metadata import relabel_stored_pod
from swarmpy.manager.kubernetes.volumes import (
    forget_persistent_volume,
    set_initial_states,
    write_volume_changes,
)
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, ClaimState, Event, KubernetesObject
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def record_format(tx: Transaction) -> None:
    """Record that the swarm stores Kubernetes objects, in the transaction that adds the first."""
    if not tx.view.cluster.kubernetes_format:
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            cluster.kubernetes_format = FORMAT


def needs_apply(view: View, row: KubernetesObject, derivation: Derivation) -> bool:
    request = derivation.request
    return request is not None and (
        request_hash(request) != row.derived_hash or has_lost_main_part(view, row)
    )


def has_finalizers(row: KubernetesObject) -> bool:
    return b'"finalizers"' in row.json and bool(object_of(row)["metadata"].get("finalizers"))


def set_waiting(
    ctx: ManagerContext, tx: Transaction, row: KubernetesObject, message: str, reason: str
) -> None:
    """Record in a mutable row why it has not taken effect. A new message also makes an event."""
    if message and message != row.waiting:
        event = Event(
            level=EVENT_LEVEL_WARNING,
            kind=row.kind.lower(),
            object_id=row.id,
            object_name=f"{row.namespace}_{row.name}" if row.namespace else row.name,
            reason=reason,
            message=message,
        )
        apply_actions(tx, [RecordEvent(event)], ctx.ids, ctx.now_ms)
    row.waiting = message


def unprotected_routes(view: View, row: KubernetesObject, derivation: Derivation) -> list[str]:
    """Return the ids of an Ingress's serving routes that lack a restriction of a derivation."""
    wanted = [spec for _, spec in specs_in(derivation.request or ApplyObjectsRequest())]
    needed = [one for spec in wanted for one in restrictions(spec.filters)]
    is_blocked = not all(spec.backends for spec in wanted)
    return [
        route.id
        for part in owned_parts(row)
        for route in native_rows(view, part)
        if route.spec.backends and (is_blocked or any(x not in route.spec.filters for x in needed))
    ]


@dataclass(slots=True)
class NativeChanges:
    """Collects the native changes of several objects, so that each stack is planned once."""

    changes: StackChanges
    _request: ApplyObjectsRequest = field(default_factory=ApplyObjectsRequest)
    _dropped: set[Part] = field(default_factory=set)
    _claimed: dict[Part, KubernetesObject] = field(default_factory=dict)
    _deleted: list[KubernetesObject] = field(default_factory=list)
    _initial_states: dict[str, ClaimState] = field(default_factory=dict)

    @property
    def workloads(self) -> list[Part]:
        """The services and cron jobs that are removed."""
        dropped = self._dropped - self._claimed.keys()
        return sorted(part for part in dropped if part.kind in {"service", "cron job"})

    def derive(self, row: KubernetesObject, derivation: Derivation) -> None:
        """Add a derivation and record it in the mutable `row`.

        Raises:
            AlreadyExists: another Kubernetes object owns one of the native objects.
        """
        assert derivation.request is not None, "needs_apply checks this"
        parts = parts_of(derivation.request)
        for part in parts:
            if part.kind in TABLE_OF_KIND:
                self._claim(row, part)
        self._dropped.update(set(owned_parts(row)) - set(parts))
        self._merge(_keeping_native_state(self.changes.tx.view, row, derivation))
        row.has_migrated_template &= row.template_hash == derivation.template_hash
        mark_applied(row, derivation)

    def change_volumes(self, row: KubernetesObject, changes: VolumeChanges) -> None:
        """Add the volume changes of a derivation of the mutable `row`."""
        tx, ids = self.changes.tx, self.changes.ctx.ids
        self._initial_states |= write_volume_changes(tx, row, changes, ids)

    def delete(self, row: KubernetesObject) -> None:
        """Remove a mutable row's native objects, and the row once they are gone."""
        if orphaned_service(self.changes.tx, row):
            row.deleted_at_ms = row.deleted_at_ms or self.changes.ctx.now_ms
            row.tombstone, row.json, row.derived_hash, row.waiting = True, b"", "", ""
            del row.owner_ids[:]
            return
        self._dropped.update(owned_parts(row))
        self._deleted.append(row)
        if (row.group, row.kind) == ("", "PersistentVolume"):
            forget_persistent_volume(self.changes.tx, row.name)

    def write(self) -> None:
        """Write everything to the transaction. Raises as `StackChanges.apply`."""
        tx = self.changes.tx
        dropped = self._dropped - self._claimed.keys()
        rows = [(part, row) for part in sorted(dropped) for row in native_rows(tx.view, part)]
        stacks = {row.id: row for part, row in rows if part.kind == "stack"}
        for stack in stacks.values():
            self.changes.remove_namespace(stack)
        rows = [(part, row) for part, row in rows if part.kind != "stack"]
        stack_ids = {row.stack_id for _, row in rows} - stacks.keys()
        self._add_services_that_lose_policies(dropped)
        apply_request(self.changes, self._request, dropped, stack_ids)
        set_initial_states(tx, self._initial_states)
        for part, owner in self._claimed.items():
            if (owner.kind, part.kind) == ("Pod", "service"):
                relabel_stored_pod(tx, owner)
        workloads = {part.name for part in self.workloads}
        for part, row in rows:
            if part.kind == "volume" and not users_of(tx.view, row) - workloads:
                reclaim_volume(tx, row)
        for deleted in self._deleted:
            self._finish_deletion(deleted)

    def _add_services_that_lose_policies(self, dropped: set[Part]) -> None:
        """An autoscaler or budget may be stored inside a service that no Kubernetes object owns."""
        view = self.changes.tx.view
        for field_name, kind in POLICY_FIELDS.items():
            names = {part.name for part in dropped if part.kind == kind}
            for service in view.services if names else ():
                part, stack = Part("service", service.spec.name), view.stacks.find(service.stack_id)
                loses = getattr(service.spec, field_name).name in names and not service.removing
                is_planned = owners_of(view, part) or part in {*dropped, *parts_of(self._request)}
                if loses and stack and not is_planned:
                    spec = StackSpec(name=stack.name, services=[service.spec])
                    for name in POLICY_FIELDS:  # those that remain are carried over
                        spec.services[0].ClearField(name)
                    self._merge(ApplyObjectsRequest(stacks=[spec]))

    def _finish_deletion(self, row: KubernetesObject) -> None:
        """A claim that is in use stays visible, as in Kubernetes. A file leaves a tombstone."""
        tx = self.changes.tx
        left = [
            part for part in owned_parts(row) if part not in self._claimed and self._remains(part)
        ]
        if not left:
            tx.kubernetes_objects.delete(row.id)
            return
        with tx.kubernetes_objects.edit(row.id) as edited:
            edited.deleted_at_ms = edited.deleted_at_ms or self.changes.ctx.now_ms
            set_parts(edited, left)
            if all(part.kind != "volume" for part in left):
                edited.tombstone, edited.json, edited.derived_hash = True, b"", ""

    def _remains(self, part: Part) -> bool:
        tx = self.changes.tx
        rows = (
            tx.table(TABLE_OF_KIND[part.kind]).find(row.id) for row in native_rows(tx.view, part)
        )
        kept = (row for row in rows if row is not None and not is_released(row))
        return any(not getattr(row, "removing", False) for row in kept)

    def _claim(self, row: KubernetesObject, part: Part) -> None:
        tx = self.changes.tx
        released = {row.id, *(one.id for one in self._deleted)}
        others = [
            other
            for other in owners_of(tx.view, part)
            if other.id not in released and tx.kubernetes_objects.find(other.id) is not None
        ]
        if part in self._claimed:
            others.append(self._claimed[part])
        if others:
            raise AlreadyExists(
                f"{display_name(row)} and {display_name(others[0])} would both be the "
                f"{part.kind} {part.name!r}",
                remedy="choose another name, or delete the pods that the other one has left"
                if orphaned_service(tx, others[0])
                else "rename or delete one of them",
            )
        self._claimed[part] = row

    def _merge(self, request: ApplyObjectsRequest) -> None:
        merged = self._request
        for stack in request.stacks:
            same = [one for one in merged.stacks if one.name == stack.name]
            (same[0] if same else merged.stacks.add()).MergeFrom(stack)
        for name in ("declared", "networks", "care", "unsized", "roles", "role_bindings"):
            items = getattr(merged, name)
            items.extend([item for item in getattr(request, name) if item not in items])


def warn_of_lost_fields(
    backend: KubernetesBackend, view: View, row: KubernetesObject, derivation: Derivation
) -> None:
    """Warn if a new pod template drops fields that only a native command could have set.

    These are the fields of the running spec that neither the old nor the new template sets.
    """
    stored = view.kubernetes_objects.find(row.id)
    if stored is None or row.template_hash in {"", derivation.template_hash}:
        return
    main = mergeable_spec(derivation.request or ApplyObjectsRequest())
    if main is None:
        return
    part, spec = main
    for native in native_rows(view, part):
        lost = _task_fields(native.spec) - _task_fields(spec)
        if lost:
            with suppress(InvalidInput):  # the old object's class or definition may be gone
                old = backend.derive(stored, ObjectSet(view)).request
                previous = mergeable_spec(old) if old is not None else None
                if previous and (lost := lost - _task_fields(previous[1])):
                    warn(
                        f"{display_name(row)}: the new pod template removes settings that were "
                        f"made outside Kubernetes: {', '.join(outermost(lost))}; "
                        f"set them again with swarmpy {part.kind.replace(' ', '')} update"
                    )


def _task_fields(spec: Any) -> set[str]:
    """Return the fields that users set in a workload's tasks. `host` alone would say too little."""
    task = spec.task if isinstance(spec, ServiceSpec) else spec.job.task
    return {
        path for path in set_fields(task_template(task)) if not path.endswith("containers.host")
    }


def _keeping_native_state(
    view: View, row: KubernetesObject, derivation: Derivation
) -> ApplyObjectsRequest:
    """Return a request that leaves alone what the object does not describe or has not changed."""
    request = request_to_apply(view, row, derivation)
    main = mergeable_spec(request)
    if main is None or not row.field_hashes:
        return request
    part, spec = main
    for stored in native_rows(view, part):
        keep_unchanged_fields(spec, stored.spec, row.field_hashes)
        if not row.template_hash:
            continue
        new, old = (one if part.kind == "service" else one.job for one in (spec, stored.spec))
        if row.template_hash == derivation.template_hash:
            new.task.CopyFrom(old.task)
        elif row.has_migrated_template and is_same_template(old.task, new.task):
            new.task.CopyFrom(old.task)
            warn(
                f"{display_name(row)} keeps its pods from before the upgrade; fields that were "
                "ignored then, such as serviceAccountName and fsGroup, take effect with the next "
                "change of the pod template or with kubectl rollout restart"
            )
    return request
