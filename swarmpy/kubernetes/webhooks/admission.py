"""Calls the mutating and validating admission webhooks for a request."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import structlog

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.auth.audit import printable
from swarmpy.core.model.kubernetes.kubernetes_object import (
    DEFINITION,
    MUTATING,
    VALIDATING,
    Object,
    with_field,
)
from swarmpy.core.status.service import STARTUP_GRACE_MS
from swarmpy.errors import InvalidInput, PermissionDenied, SwarmPyError
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import InvalidObject
from swarmpy.kubernetes.machinery.patch import json_patch
from swarmpy.kubernetes.machinery.rules import check_rules
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.kubernetes.machinery.validation import decode_base64, require_types
from swarmpy.kubernetes.update.resource import schema_for
from swarmpy.kubernetes.update.scale import scale_of, scale_paths_of
from swarmpy.kubernetes.webhooks.configuration import (
    REVIEW_VERSIONS,
    administered_conversion,
    administered_part,
)
from swarmpy.kubernetes.webhooks.matching import matching_version, webhooks_of
from swarmpy.kubernetes.webhooks.transport import (
    RESPONSE_MAX_BYTES,
    CallFailed,
    call,
    exchange,
    new_uid,
    parse_json,
)
from swarmpy.kubernetes.webhooks.versions import Versions, response_to
from swarmpy.manager.kubernetes.interface import AdmissionRequest, ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.rpc.call_warnings import warn

log = structlog.get_logger()

PATCH_OPERATIONS_MAX: Final = 10_000
PATCH_COPIES_MAX: Final = 100
MESSAGE_MAX_CHARS: Final = 4000
STATUS_MAX_CHARS: Final = 3000
WARNINGS_MAX: Final = 32
"""Per response."""
_IDENTITY: Final = ("apiVersion", "kind", "metadata.namespace", "metadata.name")


class Webhooks:
    """Implements `KubernetesWebhooks`, which documents the methods."""

    def is_called(self, request: AdmissionRequest, objects: ObjectSet) -> bool:
        return any(one.matches(request) for one in _all(request, objects, MUTATING, VALIDATING))

    def needs_administrator(self, obj: Object, old: Object | None) -> bool:
        if obj["kind"] == DEFINITION[1]:
            return administered_conversion(obj) != administered_conversion(old)
        return old is None or administered_part(obj) != administered_part(old)

    def served_versions(self, target: KubernetesObject, objects: ObjectSet) -> Sequence[str]:
        return Versions.of(target, objects).served

    async def convert(
        self,
        target: KubernetesObject,
        items: Sequence[Object],
        api_version: str,
        objects: ObjectSet,
    ) -> list[Object]:
        return await Versions.of(target, objects).convert(items, api_version)

    async def mutate(self, request: AdmissionRequest, objects: ObjectSet) -> Object | None:
        """A webhook with `IfNeeded` is called once more if a later one changed the object."""
        hooks = _all(request, objects, MUTATING)
        if hooks and request.object is not None:
            schema = schema_for(hooks[0].versions.kind, request.object["apiVersion"])
            request = replace(request, object=apply_defaults(request.object, schema))
        submitted = request.object
        reinvocable: set[_Webhook] = set()
        outdated: set[_Webhook] = set()
        for is_reinvocation in (False, True):
            for hook in hooks:
                if (is_reinvocation and hook not in outdated) or not hook.matches(request):
                    continue
                obj = await hook.mutate(request)
                if obj != request.object:
                    request = replace(request, object=obj)
                    outdated |= reinvocable
                if hook.spec["reinvocationPolicy"] == "IfNeeded":
                    reinvocable.add(hook)
        if request.object is not submitted and request.object is not None:
            is_custom = hooks[0].versions.definition is not None
            if causes := check_rules(request.object, submitted, is_custom=is_custom):
                raise InvalidObject.from_causes(request.object, causes)
        return request.object

    async def validate(self, request: AdmissionRequest, objects: ObjectSet) -> None:
        async with raising_first_error() as group:
            for hook in _all(request, objects, VALIDATING):
                if hook.matches(request):
                    group.create_task(hook.review(request))

    async def check(self, objects: ObjectSet, now_ms: int) -> None:
        for row, spec in (*webhooks_of(MUTATING, objects), *webhooks_of(VALIDATING, objects)):
            try:
                if abs(now_ms - row.created_at_ms) >= STARTUP_GRACE_MS:
                    await exchange(objects.view, spec["clientConfig"], b"", spec["timeoutSeconds"])
            except CallFailed as error:
                cause = printable(f'the admission webhook "{spec["name"]}" is down: {error}')
                raise SwarmPyError(cause, remedy=_remedy(row)) from error


def _all(request: AdmissionRequest, objects: ObjectSet, *kinds: str) -> list[_Webhook]:
    found = [pair for kind in kinds for pair in webhooks_of(kind, objects)]
    if not found:
        return []
    versions = Versions.of(request.target, objects)
    return [_Webhook(configuration, spec, versions) for configuration, spec in found]


@dataclass(frozen=True, slots=True, eq=False)
class _Webhook:
    configuration: KubernetesObject
    spec: Object
    versions: Versions

    def matches(self, request: AdmissionRequest) -> str:
        """Return the version in which it gets the request, or ""."""
        return matching_version(self.spec, request, self.versions.served, self.versions.objects)

    async def mutate(self, request: AdmissionRequest) -> Object | None:
        """Return the request's object with the webhook's patch. Raises as `review`."""
        sent, operations = await self.review(request)
        obj = request.object
        if not operations:
            return obj
        subject = f'admission webhook "{self.spec["name"]}"'
        if sent is None or obj is None:
            raise self._failure(subject, "it returned a patch for a deletion")
        try:
            patched = _patched(sent, operations)
            if request.subresource == "scale":
                require_types(patched)
                replicas = get_path(patched, "spec.replicas") or 0
                return with_field(obj, scale_paths_of(self.versions.kind, obj).replicas, replicas)
            patched = apply_defaults(patched, schema_for(self.versions.kind, sent["apiVersion"]))
        except InvalidInput as error:
            raise self._failure(subject, error) from error
        result = await self.versions.convert_back(patched, obj)
        custom = self.versions.kind.custom_versions.get(obj["apiVersion"])
        if not request.subresource and (custom is None or custom.has_status):
            result.pop("status", None)
            result |= {"status": obj["status"]} if "status" in obj else {}
        return result

    async def review(self, request: AdmissionRequest) -> tuple[Object | None, list[Any]]:
        """Call the webhook. Return the object that it got, and its patch.

        Raises:
            SwarmPyError: it denied the request, or it failed and its policy is `Fail`.
        """
        name, review = self.spec["name"], await self._admission_review(request)
        try:
            answer = await call(
                self.versions.objects.view,
                self.spec["clientConfig"],
                review,
                self.spec["timeoutSeconds"],
            )
            response = response_to(review, answer)
            operations = self._operations(response, is_v1=review["apiVersion"].endswith("/v1"))
        except CallFailed as error:
            policy = self.spec["failurePolicy"]
            log.warning("webhook_failed", webhook=name, failure_policy=policy, error=str(error))
            if policy == "Ignore":
                return None, []
            raise self._failure(f'failed calling webhook "{name}"', error) from error
        for text in (response.get("warnings") or [])[:WARNINGS_MAX]:
            warn(printable(str(text)))
        if not response.get("allowed"):
            raise _denial(name, response.get("status") or {})
        return review["request"]["object"], operations

    async def _admission_review(self, request: AdmissionRequest) -> Object:
        target, version = request.target, self.matches(request)
        is_scale = request.subresource == "scale"

        async def shown(obj: Object | None) -> Object | None:
            if obj is None:
                return None
            if is_scale:
                return scale_of(self.versions.kind, obj)
            return (await self.versions.convert([obj], version))[0]

        def kind(api_version: str) -> Object:
            if is_scale:
                return _group_version("autoscaling/v1") | {"kind": "Scale"}
            return _group_version(api_version) | {"kind": target.kind}

        options = {"apiVersion": "meta.k8s.io/v1", "kind": f"{request.operation.title()}Options"}
        is_namespace = (target.group, target.kind) == ("", "Namespace")
        body = {
            "uid": new_uid(),
            "kind": kind(version),
            "resource": _group_version(version) | {"resource": target.resource},
            "subResource": request.subresource,
            "requestKind": kind(request.api_version),
            "requestResource": _group_version(request.api_version) | {"resource": target.resource},
            "requestSubResource": request.subresource,
            "name": target.name,
            "namespace": target.name if is_namespace else target.namespace,
            "operation": request.operation,
            "userInfo": {"username": request.user, "groups": list(request.groups)},
            "object": await shown(request.object),
            "oldObject": await shown(request.old),
            "dryRun": request.dry_run,
            "options": options | ({"dryRun": ["All"]} if request.dry_run else {}),
        }
        wanted = next(one for one in self.spec["admissionReviewVersions"] if one in REVIEW_VERSIONS)
        return {
            "apiVersion": f"admission.k8s.io/{wanted}",
            "kind": "AdmissionReview",
            "request": {name: value for name, value in body.items() if value != ""},
        }

    def _operations(self, response: Object, *, is_v1: bool) -> list[Any]:
        """Check the fields of a response, and return its patch. Raises CallFailed."""
        for name, form in (("allowed", bool), ("warnings", list), ("status", dict), ("patch", str)):
            if not isinstance(response.get(name), form | None):
                raise CallFailed(f"response.{name} has the wrong type")
        patch = response.get("patch")
        if self.configuration.kind == VALIDATING:
            if is_v1 and (patch or response.get("patchType")):
                raise CallFailed("a validating webhook may not return a patch")
            return []
        if not patch:
            return []
        if is_v1 and response.get("patchType") != "JSONPatch":
            raise CallFailed("response.patchType must be JSONPatch")
        try:
            data = decode_base64(patch)
        except ValueError:
            raise CallFailed("response.patch is not base64") from None
        if data.strip() == b"null":  # how Go encodes an empty list
            return []
        if not isinstance(operations := parse_json(data), list):
            raise CallFailed("response.patch is not a JSON list")
        return operations

    def _failure(self, subject: str, error: Exception | str) -> SwarmPyError:
        message = f"Internal error occurred: {subject}: {printable(str(error))}"
        return SwarmPyError(message, remedy=_remedy(self.configuration))


def _remedy(row: KubernetesObject) -> str:
    return f"repair the webhook, or delete {row.kind.lower()}/{row.name}"


def _group_version(api_version: str) -> Object:
    group, _, version = api_version.rpartition("/")
    return {"group": group, "version": version}


def _patched(obj: Object, operations: list[Any]) -> Object:
    """Apply a JSON patch. Each `copy` can double the object, so the size is checked after it."""
    ends = [index + 1 for index, one in enumerate(operations) if get_path(one, "op") == "copy"]
    if len(operations) > PATCH_OPERATIONS_MAX or len(ends) > PATCH_COPIES_MAX:
        raise InvalidInput("the patch has too many operations")
    result = obj
    for start, end in zip([0, *ends], [*ends, None], strict=True):
        result = json_patch(result, operations[start:end])
        if end and len(json.dumps(result)) > RESPONSE_MAX_BYTES:
            raise InvalidInput("the patch makes the object too large")
    for path in _IDENTITY:
        if get_path(result, path) != get_path(obj, path):
            raise InvalidInput(f"the patch may not change {path}")
    return result


def _denial(name: str, status: Object) -> SwarmPyError:
    """Return the error for a denial. The Kubernetes API responds with the Status in its fields."""
    code = status.get("code")
    code = code if type(code) is int and 400 <= code < 600 else 400
    text = str(status.get("message") or status.get("reason") or "")[:MESSAGE_MAX_CHARS]
    text = "".join(one if one == "\n" else printable(one) for one in text)
    explanation = f": {text}" if text else " without explanation"
    given = {"code": code, "reason": str(status.get("reason") or "")[:100]}
    if isinstance(details := status.get("details"), dict):
        given |= {"details": details} if len(json.dumps(details)) <= STATUS_MAX_CHARS else {}
    return (PermissionDenied if code in {401, 403} else InvalidInput)(
        f'admission webhook "{name}" denied the request{explanation}',
        fields={"webhook_status": json.dumps(given)},
    )
