"""Self-subject reviews, which implement `kubectl auth can-i` and `kubectl auth whoami`.

Source: https://kubernetes.io/docs/reference/kubernetes-api/authorization-resources/
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from swarmpy.client.client import Client
from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.request import Place
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.pb.access_pb2 import AccessQuestion


async def _what_may_be_done(client: Client, review: Object) -> Object:
    asked = review.get("spec", {}).get("resourceAttributes") or {}
    resource = "/".join(filter(None, (asked.get("resource"), asked.get("subresource"))))
    question = AccessQuestion(
        verb=asked.get("verb", ""),
        resource=resource,
        namespace=asked.get("namespace", ""),
        name=asked.get("name", ""),
    )
    answer = await client.check_access(question)
    if answer.allowed:
        return {"allowed": True}
    return {"allowed": False, "reason": f"no role of {answer.user} has {answer.missing}"}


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


async def _who_it_is(client: Client, _: Object) -> Object:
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
        _what_may_be_done,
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
        _who_it_is,
    ),
)


async def reviewed(client: Client, path: str, asked: Object) -> Object:
    """Return the submitted review with its status filled in. Raises NotFound."""
    for review in REVIEWS:
        if path == f"/apis/{review.version}/{review.plural}":
            return {**asked, "status": await review.status(client, asked)}
    raise NotFound("the server could not find the requested resource")


async def require(client: Client, place: Place, verb: str) -> None:
    """Raise PermissionDenied unless the caller may `verb` the object or its subresource."""
    question = place.question(verb)
    if place.part:
        question.resource += f"/{place.part}"
    await client.check_access(question, enforce=True)
