"""Hides the values of variables from the callers who may not read secrets.

Every API and the dashboard call the control API as their user, so they need no rule of their own.
The exception is the Kubernetes API's shared history; see kubernetes/apiserver/reading/reader.py.
"""

import json
from collections.abc import Iterator
from copy import deepcopy
from functools import cache
from typing import Any, Final

from swarmpy.core.auth.masks import MASK_PREFIX, Masks, change_json, change_texts
from swarmpy.core.auth.rbac import EVERYTHING, READ, Authorizer
from swarmpy.core.auth.resources import object_permission
from swarmpy.core.model.field_search import names_in
from swarmpy.core.model.kubernetes.kubernetes_index import TEMPLATE_PATHS
from swarmpy.core.model.kubernetes.kubernetes_object import encode_object, key_of
from swarmpy.manager.auth.rbac import namespace_of, permission_for, resource_in
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.stack_variables import values_to_hide
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import KubernetesWrite
from swarmpy.pb.objects_pb2 import KubernetesObject, Revision, Stack, StackRevision, Task

_ROWS: Final = frozenset({
    "Config", "CronJob", "KubernetesObject", "Revision", "Route", "Service", "Stack",
    "StackRevision", "Task", "Volume",
})  # fmt: skip
_WRITTEN: Final = {
    "ConfigSpec": "configs",
    "CronJobSpec": "cron_jobs",
    "KubernetesWrite": "kubernetes_objects",
    "RouteSpec": "routes",
    "ServiceSpec": "services",
    "VolumeSpec": "volumes",
}
"""What a request has -> the table of its row."""
_KINDS: Final = {*TEMPLATE_PATHS, ("", "PersistentVolume")}
"""An operator needs the real content of its custom resources, and a Secret has its own rules."""


class HiddenValues:
    """The masks of one caller, in the current state."""

    def __init__(self, ctx: ManagerContext, rights: Authorizer) -> None:
        self._view, self._rights = ctx.store.view, rights

        @cache
        def stored_values(namespace: str) -> list[tuple[str, str]] | None:
            """Return None if the caller may read the namespace's secrets."""
            questions = (
                AccessQuestion(verb=verb, resource="secrets", namespace=namespace) for verb in READ
            )
            if rights.allows(EVERYTHING) or any(map(rights.allows, questions)):
                return None
            return values_to_hide(self._view, namespace, ctx.git_backend)

        self._stored_values = stored_values

    def hidden_from[T](self, response: T) -> T:
        """Return a response with masks. That is a copy, because it can be a stored row."""
        if all(self._stored_of(row) is None for row in _found(response, _ROWS)):
            return response
        copy = deepcopy(response)
        of_history: dict[str, Masks] = {}  # their numbers show which revision has changed a value
        for row in _found(copy, _ROWS):
            if (stored := self._stored_of(row)) is None:
                continue
            if isinstance(row, Revision | StackRevision):
                _hide(row, of_history.setdefault(namespace_of(self._view, row), Masks(stored)))
            else:
                _hide(row, Masks(stored))
        return copy

    def restore(self, request: Any) -> None:
        """Put the stored values in place of the masks that the caller has read and writes back."""
        for item in _found(request, frozenset(_WRITTEN)):
            if MASK_PREFIX not in item.SerializeToString():
                continue
            for row in self._writable_rows(item):
                if (stored := self._stored_of(row)) is not None:
                    _hide(deepcopy(row), masks := Masks(stored))
                    _restore(item, masks)

    def _writable_rows(self, item: Any) -> Iterator[Any]:
        """Yield the row that a part of a request replaces, unless the caller may not change it."""
        view, table = self._view, _WRITTEN[item.DESCRIPTOR.name]
        is_object = isinstance(item, KubernetesWrite)
        index, key = ("key", key_of(item)) if is_object else ("name", item.name)
        for row in view.table(table).by(index, key):
            for verb in ("update", "patch"):
                if is_object:
                    question = object_permission(verb, row)
                else:
                    question = permission_for(view, verb, resource_in(table, row) or "", row)
                if self._rights.allows(question):
                    yield row
                    break

    def _stored_of(self, row: Any) -> list[tuple[str, str]] | None:
        if isinstance(row, KubernetesObject) and (row.group, row.kind) not in _KINDS:
            return None
        if isinstance(row, Task) and row.service_id not in self._view.services:
            return self._stored_values(row.stack_name)
        return self._stored_values(namespace_of(self._view, row))


def _hide(row: Any, masks: Masks) -> None:
    if isinstance(row, KubernetesObject):
        if row.json:
            row.json = encode_object(masks.hide_in_json(json.loads(row.json)))
        return
    # A Compose file can spell a value in many ways.
    if isinstance(row, Stack | StackRevision):
        (row if isinstance(row, Stack) else row.spec).ClearField("source")
    masks.hide(row)


def _restore(item: Any, masks: Masks) -> None:
    if not isinstance(item, KubernetesWrite):
        change_texts(item, masks.restored)
        return
    try:
        item.json = json.dumps(change_json(json.loads(item.json), masks.restored)).encode()
    except ValueError, RecursionError:
        return  # the handler reports that


def _found(message: Any, names: frozenset[str]) -> Iterator[Any]:
    """Yield the outermost messages of these types."""
    if message.DESCRIPTOR.name in names:
        yield message
        return
    for field in _leading_to(message.DESCRIPTOR, names):
        if field.is_repeated:
            for item in getattr(message, field.name):
                yield from _found(item, names)
        elif message.HasField(field.name):
            yield from _found(getattr(message, field.name), names)


@cache
def _leading_to(descriptor: Any, names: frozenset[str]) -> tuple[Any, ...]:
    def leads_to(inner: Any) -> bool:
        types = (name.partition(".")[0] for name in names_in(inner))
        return not inner.GetOptions().map_entry and not names.isdisjoint(types)

    return tuple(
        one for one in descriptor.fields if one.message_type and leads_to(one.message_type)
    )
