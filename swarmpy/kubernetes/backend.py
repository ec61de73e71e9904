"""The Kubernetes logic that the daemon injects into a manager."""

from collections.abc import Iterable
from functools import lru_cache

from swarmpy.core.model.kubernetes.kubernetes_events import EVENT, EVENT_BYTES_MAX
from swarmpy.core.model.kubernetes.kubernetes_object import (
    DEFINITION,
    INERT_KINDS,
    REPLICAS_PATH,
    WEBHOOK_GROUP,
    Object,
    encode_object,
    object_of,
)
from swarmpy.core.storage.standby.quota import PoolLimit
from swarmpy.errors import AlreadyExists, InvalidInput
from swarmpy.kubernetes import controllers, migration
from swarmpy.kubernetes.controllers import native_limits
from swarmpy.kubernetes.encode.custom import scale_paths
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.errors import Cause, InvalidObject
from swarmpy.kubernetes.machinery.immutable import check_update
from swarmpy.kubernetes.machinery.kind_rules import kind_errors
from swarmpy.kubernetes.machinery.schema import Resource, custom_resources
from swarmpy.kubernetes.machinery.validation import validate
from swarmpy.kubernetes.migration_candidates import has_pod_network
from swarmpy.kubernetes.webhooks.admission import Webhooks
from swarmpy.kubernetes.webhooks.configuration import (
    configuration_errors,
    configuration_warnings,
    conversion_errors,
)
from swarmpy.manager.kubernetes.interface import Derivation, ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject, ResourceDefaults, Service
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

GATEWAY_POLICY = "safe-upgrades.gateway.networking.k8s.io"
"""The admission policy that comes with Gateway API. It only prevents downgrades of that API."""
_BUILT_IN = {(kind.group, kind.name): kind for kind in KINDS if kind.is_stored}
_BUILT_IN_GROUPS = frozenset({"extensions", "events.k8s.io", *(kind.group for kind in KINDS)})


class Backend:
    """Implements `KubernetesBackend`, which documents the methods."""

    webhooks = Webhooks()

    def resource_of(self, group: str, kind: str, objects: ObjectSet) -> tuple[str, bool]:
        if built_in := _BUILT_IN.get((group, kind)):
            return built_in.plural, built_in.has_namespace
        for row in objects.list(*DEFINITION):
            spec = _definition(row.json)["spec"] if row.name.endswith(f".{group}") else None
            if spec and (spec["group"], spec["names"]["kind"]) == (group, kind):
                return spec["names"]["plural"], spec.get("scope") == "Namespaced"
        raise InvalidInput(
            f"objects of kind {kind!r} in API group {group!r} cannot be stored",
            remedy="apply its CustomResourceDefinition first, or see kubectl api-resources",
        )

    def has_status_subresource(self, obj: Object, objects: ObjectSet) -> bool:
        group, _, version = obj["apiVersion"].rpartition("/")
        plural, _ = self.resource_of(group, obj["kind"], objects)
        row = objects.get(*DEFINITION, "", f"{plural}.{group}")
        versions = _definition(row.json)["spec"]["versions"] if row else ()
        return any(
            one["name"] == version and "status" in (one.get("subresources") or {})
            for one in versions
        )

    def replicas_paths(self, obj: Object, objects: ObjectSet) -> set[str]:
        group = obj["apiVersion"].rpartition("/")[0]
        plural, _ = self.resource_of(group, obj["kind"], objects)
        if (row := objects.get(*DEFINITION, "", f"{plural}.{group}")) is None:
            return {REPLICAS_PATH} if "spec" in obj else set()
        versions = _definition(row.json)["spec"]["versions"]
        return {paths.replicas for paths in map(scale_paths, versions) if paths}

    def admit(
        self, obj: Object, old: Object | None, objects: ObjectSet, *, lenient: bool = False
    ) -> Object:
        group = obj["apiVersion"].rpartition("/")[0]
        built_in = _BUILT_IN.get((group, obj["kind"]))
        if built_in is not None and obj["apiVersion"] != built_in.api_version:
            raise InvalidInput(f"a {built_in.name} is stored as {built_in.api_version}")
        causes = validate(obj, None if built_in else _custom_resource(obj, objects).schema)
        causes = causes or _webhook_errors(group, obj) or kind_errors(obj)
        if not causes and old is not None:
            causes = check_update(old, obj, lenient=lenient)
            if lenient and not causes and (accepted := check_update(old, obj)):
                fields = ", ".join(dict.fromkeys(cause.field for cause in accepted))
                warn(
                    f"{obj['kind']} {obj['metadata']['name']!r}: this change to {fields} is "
                    "accepted, but Kubernetes and kubectl refuse it because the field is immutable"
                )
        if causes:
            raise InvalidObject.from_causes(obj, causes)
        if (group, obj["kind"]) == EVENT:
            _check_event(obj, objects)
        if (group, obj["kind"]) == DEFINITION:
            _check_definition(obj, objects)
        _check_inert(group, obj)
        is_new_webhook = group == WEBHOOK_GROUP and self.webhooks.needs_administrator(obj, old)
        for text in configuration_warnings(apply_defaults(obj)) if is_new_webhook else ():
            warn(text)
        if (group, obj["kind"]) == ("", "PersistentVolume") and old is not None:
            obj, warning = controllers.keep_claim_ref(obj, old, objects)
            if warning:
                warn(warning)
        return controllers.admit(
            obj, old, objects, self.resource_of(group, obj["kind"], objects)[0]
        )

    def resource_defaults(self, view: View, namespace: str) -> ResourceDefaults:
        return native_limits.resource_defaults(view, namespace)

    def check_limits(self, tx: Transaction, namespace: str) -> None:
        native_limits.check_limits(tx, namespace)

    def pool_limits(self, view: View, namespace: str) -> dict[str, PoolLimit]:
        return native_limits.pool_limits(view, namespace)

    def derive(self, row: KubernetesObject, objects: ObjectSet) -> Derivation:
        return controllers.derive(row, objects)

    def dependents(self, row: KubernetesObject, objects: ObjectSet) -> Iterable[KubernetesObject]:
        return controllers.dependents(row, objects)

    def is_from_manifest(self, service: Service) -> bool:
        return has_pod_network(service.spec)

    def unmigrated(self, view: View, namespace: str) -> Iterable[Object]:
        return migration.unmigrated(view, namespace)

    def reflect(self, row: KubernetesObject, before: View, after: View) -> Object | None:
        return migration.with_native_changes(object_of(row), before, after)


@lru_cache(maxsize=256)
def _definition(data: bytes) -> Object:
    return object_of(KubernetesObject(json=data))


def _webhook_errors(group: str, obj: Object) -> list[Cause]:
    if group == WEBHOOK_GROUP:
        return list(configuration_errors(apply_defaults(obj)))
    return list(conversion_errors(obj)) if (group, obj["kind"]) == DEFINITION else []


def _check_inert(group: str, obj: Object) -> None:
    """Refuse an object that has no effect, or warn about it."""
    refusal = kind.refusal if (kind := _BUILT_IN.get((group, obj["kind"]))) else ""
    if refusal and obj["metadata"]["name"] != GATEWAY_POLICY:
        raise InvalidInput(
            f"a {obj['kind']} cannot be written: {refusal}",
            remedy="remove it from the manifest, or turn it off in the chart's values",
        )
    if reason := refusal or INERT_KINDS.get((group, obj["kind"])):
        warn(f"{obj['kind']} {obj['metadata']['name']!r} has no effect: {reason}")


def _check_event(obj: Object, objects: ObjectSet) -> None:
    name = obj["metadata"]["name"]
    if name.rpartition(".")[2] in objects.view.events:  # It would hide the swarm's own event.
        raise AlreadyExists(f'events "{name}" already exists')
    if len(encode_object(obj)) > EVENT_BYTES_MAX:
        raise InvalidInput(
            f"event {name!r} is larger than {EVENT_BYTES_MAX >> 10} KiB",
            remedy="shorten its message",
        )


def _custom_resource(obj: Object, objects: ObjectSet) -> Resource:
    group = obj["apiVersion"].rpartition("/")[0]
    for row in objects.list(*DEFINITION):
        for resource in custom_resources(_definition(row.json)) if row.name.endswith(group) else ():
            if (resource.api_version, resource.kind) == (obj["apiVersion"], obj["kind"]):
                return resource
    raise InvalidInput(f"{obj['kind']} is not served in version {obj['apiVersion']}")


def _check_definition(obj: Object, objects: ObjectSet) -> None:
    """A definition must not take over the name, and so the permissions, of another kind."""
    name, spec = obj["metadata"]["name"], obj.get("spec") or {}
    names, group = spec.get("names") or {}, spec.get("group") or ""
    versions = spec.get("versions") or [None]
    if not names.get("kind") or not all(version and version.get("name") for version in versions):
        raise InvalidInput(f"{name}: spec.names.kind and spec.versions are required")
    if "." not in group or group in _BUILT_IN_GROUPS:
        raise InvalidInput(f"{name}: spec.group must be a domain that no built-in kind uses")
    if (
        name != f"{names.get('plural')}.{group}"
        or not str(names["plural"]).replace("-", "").isalnum()
    ):
        raise InvalidInput(f"{name}: metadata.name must be spec.names.plural + '.' + spec.group")
    custom_resources(obj)  # raises if a schema is invalid
    for row in objects.list(*DEFINITION):
        is_sibling = row.name != name and row.name.partition(".")[2] == group
        if is_sibling and _definition(row.json)["spec"]["names"]["kind"] == names["kind"]:
            raise InvalidInput(f"{name}: kind {names['kind']} is already defined by {row.name}")
