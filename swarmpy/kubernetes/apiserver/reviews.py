"""Self-subject reviews, which implement `kubectl auth can-i` and `kubectl auth whoami`.

Source: https://kubernetes.io/docs/reference/kubernetes-api/authorization-resources/
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.pb.access_pb2 import AccessQuestion


async def _review_access(client: Client, review: Object) -> Object:
    attributes = review.get("spec", {}).get("resourceAttributes") or {}
    resource = "/".join(filter(None, (attributes.get("resource"), attributes.get("subresource"))))
    question = AccessQuestion(
        verb=attributes.get("verb", ""),
        resource=resource,
        namespace=attributes.get("namespace", ""),
        name=attributes.get("name", ""),
    )
    response = await client.check_access(question)
    if response.allowed:
        return {"allowed": True}
    return {"allowed": False, "reason": f"no role of {response.user} has {response.missing}"}


async def _list_rules(client: Client, review: Object) -> Object:
    rules = await client.access_rules(str(review.get("spec", {}).get("namespace", "")))
    resource_rules = [
        {
            "verbs": list(rule.verbs),
            "apiGroups": list(rule.groups),
            "resources": list(rule.resources),
            "resourceNames": list(rule.names),
        }
        for rule in rules
    ]
    return {"resourceRules": resource_rules, "nonResourceRules": [], "incomplete": False}


async def _review_identity(client: Client, _: Object) -> Object:
    user = (await client.check_access()).user
    return {"userInfo": {"username": user or "system:admin"}}


@dataclass(frozen=True, slots=True)
class Review:
    version: str
    plural: str
    kind: str
    status: Callable[[Client, Object], Awaitable[Object]]


REVIEWS = (
    Review(
        "authorization.k8s.io/v1",
        "selfsubjectaccessreviews",
        "SelfSubjectAccessReview",
        _review_access,
    ),
    Review(
        "authorization.k8s.io/v1",
        "selfsubjectrulesreviews",
        "SelfSubjectRulesReview",
        _list_rules,
    ),
    Review(
        "authentication.k8s.io/v1",
        "selfsubjectreviews",
        "SelfSubjectReview",
        _review_identity,
    ),
)


async def create_review(client: Client, path: str, submitted: Object) -> Object:
    """Return the submitted review with its status filled in. Raises NotFound."""
    for review in REVIEWS:
        if path == f"/apis/{review.version}/{review.plural}":
            return {**submitted, "status": await review.status(client, submitted)}
    raise NotFound("the server could not find the requested resource")


async def require(client: Client, resource: ResourcePath, verb: str) -> None:
    """Raise PermissionDenied unless the caller may `verb` the object or its subresource."""
    question = resource.permission(verb)
    if resource.subresource:
        question.resource += f"/{resource.subresource}"
    await client.check_access(question, enforce=True)
