"""Passes a native command through admission webhooks if it changes a Kubernetes object.

`service scale`, the dashboard and the like change stored objects through their native ones, and
ApplyObjects creates what is then migrated. The change is known only inside the transaction, which
is therefore abandoned, and decided again once the webhooks have accepted that very change.
"""

from collections.abc import Iterable, Iterator

from swarmpy.core.model.kubernetes.kubernetes_object import (
    Object,
    display_name,
    encode_object,
    key_of,
    object_of,
)
from swarmpy.errors import Conflict, InvalidInput
from swarmpy.manager.auth.admission import RPC
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.kubernetes.derived import KIND_OF_TABLE, Part, owners_of
from swarmpy.manager.kubernetes.interface import AdmissionRequest, KubernetesBackend, ObjectSet
from swarmpy.manager.kubernetes.webhooks import (
    has_admission_webhooks,
    new_deadline_s,
    review_each,
    user_info,
)
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

Change = tuple[KubernetesObject, Object | None, Object | None]
"""The target, the new object and the old one."""


class NativeReview:
    """The reviews of one write, across its attempts. Controllers' writes are never reviewed."""

    def __init__(self, backend: KubernetesBackend, *, dry_run: bool = False) -> None:
        self.backend = backend
        self._dry_run = dry_run
        self._pending: list[AdmissionRequest] = []
        self._accepted: set[tuple[str, bytes, bytes]] = set()
        self._deadline_s = 0.0

    def check(self, tx: Transaction, reflected_ids: list[str]) -> None:
        """Raise Conflict if `call_webhooks` has to run before `tx` may be committed."""
        self._pending = []
        is_apply = RPC.get() == "ApplyObjects"
        if not RPC.get() or not (reflected_ids or is_apply) or not has_admission_webhooks(tx.view):
            return
        objects, webhooks = ObjectSet(tx.view), self.backend.webhooks
        applied = _applied(self.backend, tx) if is_apply else ()
        for target, obj, old in (*_reflected(tx, reflected_ids), *applied):
            request = AdmissionRequest(
                target,
                (obj or old or {})["apiVersion"],
                obj,
                old,
                *user_info(tx.view),
                self._dry_run,
                "scale" if obj and RPC.get() == "ScaleService" else "",
            )
            if _content(request) not in self._accepted and webhooks.is_called(request, objects):
                self._pending.append(request)
        if self._pending:
            name = display_name(self._pending[0].target)
            raise Conflict(f"{name} kept changing while webhooks reviewed it", remedy="try again")

    async def call_webhooks(self, view: View) -> None:
        """Review what the last `check` found, if anything. Raises as `KubernetesWebhooks`."""
        if not self._pending:
            return
        objects, webhooks = ObjectSet(view), self.backend.webhooks

        async def review(request: AdmissionRequest) -> None:
            if await webhooks.mutate(request, objects) != request.object:
                raise InvalidInput(
                    f"a mutating webhook changes {display_name(request.target)}, which this "
                    "command cannot apply",
                    remedy="make the change with kubectl or swarmpy apply",
                )
            await webhooks.validate(request, objects)
            self._accepted.add(_content(request))

        pending, self._pending = self._pending, []
        self._deadline_s = self._deadline_s or new_deadline_s()
        await review_each(pending, review, self._deadline_s)


def _content(request: AdmissionRequest) -> tuple[str, bytes, bytes]:
    new, old = (encode_object(obj) if obj else b"" for obj in (request.object, request.old))
    return key_of(request.target), new, old


def _reflected(tx: Transaction, row_ids: Iterable[str]) -> Iterator[Change]:
    """The objects of a namespace that is deleted are not reviewed one by one."""
    for row_id in row_ids:
        old, new = tx.view.kubernetes_objects.get(row_id), tx.kubernetes_objects.find(row_id)
        stacks = (tx.stacks.find(one.id) for one in tx.view.stacks.by("name", old.namespace))
        is_cascade = any(stack is None or stack.removing for stack in stacks)
        if not (old.tombstone or is_cascade or (new is not None and new.json == old.json)):
            yield old, object_of(new) if new and not new.tombstone else None, object_of(old)


def _applied(backend: KubernetesBackend, tx: Transaction) -> Iterator[Change]:
    """Yield the objects that a migration would store for what `tx` writes."""
    written, stack_ids = View(), set()
    for table, kind in KIND_OF_TABLE.items():
        for _, row in tx.table(table).written() if kind != "stack" else ():
            if not owners_of(tx.view, Part(kind, name_of(row))):
                written.table(table).put(row.id, row)
                stack_ids.add(row.stack_id)
    for stack_id in sorted(stack_ids):
        if (stack := tx.stacks.find(stack_id)) is not None:
            written.table("stacks").put(stack.id, stack)
        for revision in tx.view.stack_revisions.by("stack_id", stack_id):
            written.table("stack_revisions").put(revision.id, revision)
        namespace = "" if stack is None else stack.name
        for obj in backend.unmigrated(written, namespace):
            group, kind = obj["apiVersion"].rpartition("/")[0], obj["kind"]
            target = KubernetesObject(
                group=group,
                kind=kind,
                resource=backend.resource_of(group, kind, ObjectSet(tx.view))[0],
                namespace=namespace,
                name=obj["metadata"]["name"],
            )
            yield target, obj, None
