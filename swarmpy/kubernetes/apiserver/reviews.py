"""Reviews of access and of tokens: for `kubectl auth`, and for servers that delegate both checks.

Source: https://kubernetes.io/docs/reference/kubernetes-api/authorization-resources/
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import AUTHENTICATION, AUTHORIZATION
from swarmpy.core.auth.resources import is_built_in
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.metadata import omit_empty
from swarmpy.kubernetes.machinery.errors import InvalidObject, invalid
from swarmpy.kubernetes.machinery.validation import check_types, prune
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import CheckAccessResponse

EXTRA = "authentication.kubernetes.io/"
"""The prefix of the keys in a user's `extra`."""


def _invalid(review: Object, field: str, detail: str) -> InvalidObject:
    return InvalidObject.from_causes(review, [invalid(field, "", detail)])


def _question(review: Object) -> AccessQuestion:
    """Return what an access review asks. Raises InvalidObject."""
    spec = review["spec"]
    attributes, url = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
    if attributes is not None and url is not None:
        raise _invalid(review, "spec.nonResourceAttributes", "excludes resourceAttributes")
    if url is not None:
        return AccessQuestion(verb=url.get("verb"), path=url.get("path") or "/")
    if attributes is None:
        raise _invalid(review, "spec.resourceAttributes", "set it, or nonResourceAttributes")
    group, resource = attributes.get("group") or "", attributes.get("resource") or ""
    return AccessQuestion(
        verb=attributes.get("verb"),
        group="" if is_built_in(group, resource) else group,
        resource="/".join(filter(None, (resource, attributes.get("subresource")))),
        namespace=attributes.get("namespace"),
        name=attributes.get("name"),
    )


def _decision(response: CheckAccessResponse) -> Object:
    if response.allowed:
        return {"allowed": True}
    return {"allowed": False, "reason": f"no role of {response.user} has {response.missing}"}


async def _review_own_access(client: Client, review: Object) -> Object:
    return _decision(await client.check_access(_question(review)))


async def _review_access(client: Client, review: Object, *, local: bool = False) -> Object:
    question, spec = _question(review), review["spec"]
    user, groups = spec.get("user") or "", [group or "" for group in spec.get("groups") or ()]
    if not user and not groups:
        raise _invalid(review, "spec.user", "set it, or groups")
    if local and question.path:
        raise _invalid(review, "spec.nonResourceAttributes", "is not allowed in a local review")
    if local and question.namespace != review["metadata"]["namespace"]:
        raise _invalid(review, "spec.resourceAttributes.namespace", "must match metadata.namespace")
    return _decision(await client.check_subject_access(user, groups, question, local=local))


async def _review_local_access(client: Client, review: Object) -> Object:
    return await _review_access(client, review, local=True)


async def _list_rules(client: Client, review: Object) -> Object:
    rules = await client.access_rules(review["spec"].get("namespace") or "")
    resource_rules = [
        {
            "verbs": list(rule.verbs),
            "apiGroups": list(rule.groups),
            "resources": list(rule.resources),
            "resourceNames": list(rule.names),
        }
        for rule in rules
        if rule.resources
    ]
    path_rules = [
        {"verbs": list(rule.verbs), "nonResourceURLs": list(rule.paths)}
        for rule in rules
        if rule.paths
    ]
    return {"resourceRules": resource_rules, "nonResourceRules": path_rules, "incomplete": False}


async def _review_identity(client: Client, _: Object) -> Object:
    user = (await client.check_access()).user
    return {"userInfo": {"username": user or "system:admin"}}


async def _review_token(client: Client, review: Object) -> Object:
    spec = review["spec"]
    if not spec.get("token"):
        raise InvalidInput("spec.token: is missing", remedy="set it to the token to review")
    found = await client.check_token(spec["token"], [*filter(None, spec.get("audiences") or ())])
    if found.error:
        return {"user": {}, "error": found.error}
    extra = {
        "credential-id": f"JTI={found.credential_id}",
        "pod-name": found.task_name,
        "pod-uid": found.task_id,
    }
    user = {
        "username": found.user,
        "uid": found.account_id,
        "groups": list(found.groups),
        "extra": {EXTRA + key: [value] for key, value in omit_empty(**extra).items()},
    }
    return {"authenticated": True, "user": user, "audiences": list(found.audiences)}


@dataclass(frozen=True, slots=True)
class Review:
    version: str
    kind: str
    status: Callable[[Client, Object], Awaitable[Object]]
    has_namespace: bool = False

    @property
    def plural(self) -> str:
        return f"{self.kind.lower()}s"


REVIEWS = (
    Review(f"{AUTHORIZATION}/v1", "SelfSubjectAccessReview", _review_own_access),
    Review(f"{AUTHORIZATION}/v1", "SelfSubjectRulesReview", _list_rules),
    Review(f"{AUTHORIZATION}/v1", "SubjectAccessReview", _review_access),
    Review(
        f"{AUTHORIZATION}/v1", "LocalSubjectAccessReview", _review_local_access, has_namespace=True
    ),
    Review(f"{AUTHENTICATION}/v1", "SelfSubjectReview", _review_identity),
    Review(f"{AUTHENTICATION}/v1", "TokenReview", _review_token),
)


async def create_review(client: Client, path: str, submitted: Object) -> Object:
    """Return the submitted review with its status filled in.

    Raises:
        NotFound, InvalidInput, PermissionDenied
    """
    review, namespace = _find_review(path)
    obj = {**submitted, "apiVersion": review.version, "kind": review.kind}
    if causes := check_types(obj):
        raise InvalidInput(InvalidObject.from_causes(obj, causes).message)
    obj = {"metadata": {}, **prune(obj)}
    if namespace and (obj["metadata"].get("namespace") or namespace) != namespace:
        raise InvalidInput(f"metadata.namespace differs from {namespace!r} in the URL")
    obj["metadata"] |= omit_empty(namespace=namespace)
    return obj | {"status": await review.status(client, {"spec": {}, **obj})}


def _find_review(path: str) -> tuple[Review, str]:
    """Return the review that a path names, and its namespace."""
    *start, plural = path.strip("/").split("/")
    for review in REVIEWS:
        namespace = start[-1] if review.has_namespace and start else ""
        expected = f"apis/{review.version}" + (f"/namespaces/{namespace}" if namespace else "")
        if ("/".join(start), plural) == (expected, review.plural):
            return review, namespace
    raise NotFound("the server could not find the requested resource")


async def require(client: Client, resource: ResourcePath, verb: str) -> None:
    """Raise PermissionDenied unless the caller may `verb` the object or its subresource."""
    question = resource.permission(verb)
    if resource.subresource:
        question.resource += f"/{resource.subresource}"
    await client.check_access(question, enforce=True)
