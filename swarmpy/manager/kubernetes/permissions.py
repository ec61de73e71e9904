"""The RBAC permissions that stored Kubernetes objects need, to be written and to take effect."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from swarmpy.core.auth.audit import ADMINISTRATOR
from swarmpy.core.auth.rbac import EVERYTHING, Authorizer
from swarmpy.core.auth.resources import ACCESS, object_permission
from swarmpy.core.model.kubernetes.kubernetes_object import (
    DEFINITION,
    WEBHOOK_GROUP,
    Object,
    display_name,
)
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.admission import ACTOR, CALLER, AccountCall
from swarmpy.manager.auth.rbac import required_permissions, rights_of_user
from swarmpy.manager.kubernetes.derived import (
    KIND_OF_TABLE,
    Part,
    native_rows,
    owned_parts,
    parts_of,
    request_to_apply,
)
from swarmpy.manager.kubernetes.interface import Derivation, KubernetesBackend
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import KubernetesAuthor, KubernetesObject
from swarmpy.store.view import View

HOST_STORAGE: Final = frozenset({("", "PersistentVolume"), ("storage.k8s.io", "StorageClass")})
"""These decide what other users' claims mount, which can be any path of a host."""


def caller_rights(view: View) -> Authorizer | None:
    """Return the permissions of the current caller, or None for an administrator."""
    call = CALLER.get()
    return None if call is None else call.authorize(view)


def require_verb(
    rights: Authorizer | None, verb: str, row: KubernetesObject, subresource: str = ""
) -> None:
    """Raise PermissionDenied unless the caller may apply a verb to an object.

    The leader receives whole objects, so "update" is also allowed by "patch".
    """
    if rights is None:
        return
    question = object_permission(verb, row, subresource)
    if verb == "update" and not rights.allows(question):
        question.verb = "patch"
    rights.require([question])
    if row.group == ACCESS or (row.group, row.kind) in HOST_STORAGE:
        rights.require([EVERYTHING])


def require_webhook_rights(
    rights: Authorizer | None,
    backend: KubernetesBackend,
    row: KubernetesObject,
    obj: Object | None,
    old: Object | None,
) -> None:
    """Raise PermissionDenied if anyone but an administrator adds, alters or removes a webhook.

    A webhook can read and change what every user writes. A role that names the resource is enough
    for what certificate injectors do. `obj` is None for a deletion.
    """
    is_configuration = row.group == WEBHOOK_GROUP
    if not is_configuration and ((row.group, row.kind) != DEFINITION or obj is None):
        return
    if rights is None or rights.allows(EVERYTHING):
        return
    if obj is None or backend.webhooks.needs_administrator(obj, old):
        fields = "metadata, caBundle and failurePolicy" if is_configuration else "caBundle"
        raise PermissionDenied(
            f"{display_name(row)}: only a cluster administrator may configure a webhook; "
            f"{rights.user} may change only its {fields}",
            remedy="ask a cluster administrator to do it",
        )


def derivation_permissions(
    view: View, row: KubernetesObject, derivation: Derivation
) -> Iterator[AccessQuestion]:
    """Yield what ApplyObjects would need for a derivation, beyond the right to write `row`."""
    yield from derivation.requires
    if derivation.request is None:
        return
    owned = set(owned_parts(row))
    request = request_to_apply(view, row, derivation)
    request.ClearField("care")  # each autoscaler and budget was authorized when it was written
    request.ClearField("declared")
    for stack in request.stacks:
        for table, kind in KIND_OF_TABLE.items():
            specs = getattr(stack, table)
            for index in reversed(range(len(specs))):
                part = Part(kind, specs[index].name)
                if part in owned or any(
                    one.spec == specs[index] for one in native_rows(view, part)
                ):
                    del specs[index]
    creates_own = object_permission("create", row)
    creates_namespace = AccessQuestion(verb="create", resource="namespaces", name=row.namespace)
    for question in required_permissions(view, "ApplyObjects", request):
        if question not in (creates_own, creates_namespace):
            yield question
    for part in parts_of(derivation.request):
        if part.kind == "stack" and part not in owned and native_rows(view, part):
            yield AccessQuestion(verb="patch", resource="namespaces", name=part.name)


def rights_of_author(view: View, author: KubernetesAuthor) -> Authorizer | None:
    return rights_of_user(view, author.user, author.groups) if author.user else None


@contextmanager
def acting_as(author: KubernetesAuthor, request: ApplyObjectsRequest | None) -> Iterator[None]:
    """Admit the block's writes as if `author` had sent `request` now."""
    call = AccountCall(
        request, lambda view: rights_of_user(view, author.user, author.groups), author
    )
    caller = CALLER.set(call if author.user else None)
    actor = ACTOR.set(author.user or ADMINISTRATOR)
    try:
        yield
    finally:
        CALLER.reset(caller)
        ACTOR.reset(actor)
