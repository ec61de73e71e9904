"""Converts objects between the versions of their kind, with a definition's webhook if it has one.

Source: https://kubernetes.io/docs/tasks/extend-kubernetes/custom-resources/custom-resource-definition-versioning/
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from swarmpy.core.auth.audit import printable
from swarmpy.core.model.kubernetes.kubernetes_object import DEFINITION, Object, object_of
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.kubernetes.encode.custom import kind_of_definition
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.kubernetes.update.conversion import from_current, restore_hidden_fields, to_current
from swarmpy.kubernetes.update.resource import schema_for
from swarmpy.kubernetes.webhooks.configuration import REVIEW_VERSIONS, TIMEOUT_MAX_S
from swarmpy.kubernetes.webhooks.transport import CallFailed, call, new_uid
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject

_BUILT_IN: Final = {(kind.group, kind.name): kind for kind in KINDS}
_OLDER_VERSIONS: Final = {"autoscaling/v2": ("autoscaling/v1",)}
"""The other versions that Kubernetes still serves. A removed one counts as the current one."""


@dataclass(frozen=True, slots=True)
class Versions:
    """The versions of one kind."""

    kind: ResourceType
    objects: ObjectSet
    definition: KubernetesObject | None = None

    @classmethod
    def of(cls, target: KubernetesObject, objects: ObjectSet) -> Versions:
        """Raises InvalidInput if no version of the kind is served."""
        if built_in := _BUILT_IN.get((target.group, target.kind)):
            return cls(built_in, objects)
        row = objects.get(*DEFINITION, "", f"{target.resource}.{target.group}")
        if row is None or (kind := kind_of_definition(row.json)) is None:
            raise InvalidInput(f"no version of {target.kind} is served")
        return cls(kind, objects, row)

    @property
    def served(self) -> tuple[str, ...]:
        """Return each `apiVersion`, the stored one first."""
        current = self.kind.api_version
        return tuple(self.kind.custom_versions) or (current, *_OLDER_VERSIONS.get(current, ()))

    async def convert(self, items: Sequence[Object], api_version: str) -> list[Object]:
        """Return the objects in a version. Raises SwarmPyError if the webhook fails."""
        if api_version not in self.served:
            raise InvalidInput(f"{self.kind.name} is not served in version {api_version}")
        others = [obj for obj in items if obj["apiVersion"] != api_version]
        if not others or not self.kind.has_conversion_webhook:
            return [from_current(obj, api_version) for obj in items]
        try:
            converted = iter(await self._call_webhook(others, api_version))
        except (CallFailed, InvalidInput) as error:
            source = printable(others[0]["apiVersion"])
            raise SwarmPyError(
                f"conversion webhook for {source}, Kind={self.kind.name} failed: {error}",
                remedy="check the webhook in spec.conversion of its CustomResourceDefinition",
            ) from error
        return [obj if obj["apiVersion"] == api_version else next(converted) for obj in items]

    async def convert_back(self, changed: Object, original: Object) -> Object:
        """Return a changed conversion of `original` in the version of `original`."""
        if self.definition is not None or changed["apiVersion"] == original["apiVersion"]:
            return (await self.convert([changed], original["apiVersion"]))[0]
        result = to_current(changed, original["apiVersion"])
        restore_hidden_fields(result, original, changed["apiVersion"])
        return apply_defaults(result)

    async def _call_webhook(self, items: Sequence[Object], api_version: str) -> list[Object]:
        assert self.definition is not None, "only a definition can have a webhook"
        hook = object_of(self.definition)["spec"]["conversion"]["webhook"]
        version = next(one for one in hook["conversionReviewVersions"] if one in REVIEW_VERSIONS)
        review: Object = {
            "apiVersion": f"apiextensions.k8s.io/{version}",
            "kind": "ConversionReview",
            "request": {"uid": new_uid(), "desiredAPIVersion": api_version, "objects": items},
        }
        answer = await call(self.objects.view, hook["clientConfig"], review, TIMEOUT_MAX_S)
        response = response_to(review, answer)
        if get_path(response, "result.status") != "Success":
            message = get_path(response, "result.message") or "result.status is not Success"
            raise CallFailed(printable(str(message)))
        results = response.get("convertedObjects")
        if not isinstance(results, list) or len(results) != len(items):
            raise CallFailed(f"expected {len(items)} converted objects")
        schema = schema_for(self.kind, api_version)
        return [
            apply_defaults(_checked(result, obj, api_version), schema)
            for result, obj in zip(results, items, strict=True)
        ]


def response_to(review: Object, answer: Object) -> Object:
    """Return the response in an answer. Raises CallFailed if it belongs to another review."""
    response: Object = answer["response"]
    if review["apiVersion"].endswith("/v1"):  # v1beta1 does not require these
        if (answer.get("apiVersion"), answer.get("kind")) != (review["apiVersion"], review["kind"]):
            raise CallFailed(f"expected a response of {review['apiVersion']} {review['kind']}")
        if response.get("uid") != review["request"]["uid"]:
            raise CallFailed("response.uid is not the uid of the request")
    return response


def _checked(result: Any, original: Object, api_version: str) -> Object:
    """Return a converted object, whose metadata may differ only in labels and annotations."""
    if get_path(result, "apiVersion") != api_version or result.get("kind") != original["kind"]:
        raise CallFailed(f"a converted object is not a {original['kind']} of {api_version}")
    for name in ("name", "namespace", "uid"):
        if (get_path(result, f"metadata.{name}") or "") != original["metadata"].get(name, ""):
            raise CallFailed(f"a converted object must have the same metadata.{name}")
    changeable = {name: get_path(result, f"metadata.{name}") for name in ("labels", "annotations")}
    return {**result, "metadata": original["metadata"] | changeable}
