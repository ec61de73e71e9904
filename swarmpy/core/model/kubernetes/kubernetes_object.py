"""Converts between a Kubernetes object and the row that stores it."""

import json
from datetime import UTC, datetime
from typing import Any, Final, Protocol

from swarmpy.pb.objects_pb2 import KubernetesObject

type Object = dict[str, Any]

TABLE: Final = "kubernetes_objects"
FORMAT: Final = 1
"""The version of the encoding of `KubernetesObject.json`."""
LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
TEMPLATE_ANNOTATION: Final = "swarmpy.io/pod-template"
"""The annotation of a derived service that holds its pod template as JSON, for its revisions."""
POD_UID_ANNOTATION: Final = "swarmpy.io/pod-uid"
"""The annotation of a bare Pod's service that keeps the Pod's uid while it terminates."""
DEFINITION: Final = ("apiextensions.k8s.io", "CustomResourceDefinition")
WEBHOOK_GROUP: Final = "admissionregistration.k8s.io"
GATEWAY_GROUP: Final = "gateway.networking.k8s.io"
INGRESS_CONTROLLER: Final = "swarmpy.io/ingress"
MUTATING: Final = "MutatingWebhookConfiguration"
VALIDATING: Final = "ValidatingWebhookConfiguration"
INERT_KINDS: Final = {
    ("apiregistration.k8s.io", "APIService"): "API aggregation is not supported",
    ("node.k8s.io", "RuntimeClass"): "all pods use the container engine's default runtime",
    ("storage.k8s.io", "CSIDriver"): "the container engine manages volumes",
}
"""Group and kind -> why it has no effect. These are stored so that charts with them install."""
REPLICAS_PATH: Final = "spec.replicas"
"""The field that the scale subresource of a built-in kind writes."""
SERVER_SET_METADATA: Final = frozenset({
    "uid", "resourceVersion", "generation", "creationTimestamp", "deletionTimestamp",
    "deletionGracePeriodSeconds", "selfLink",
})  # fmt: skip
"""Metadata that comes from the row's fields. It is ignored in a written object."""
VERSIONS_PER_COMMIT: Final = 1_000_000
"""A commit can change many objects. It has this many resource versions, so that each of its watch
events has its own and a client can resume from any of them.
"""


class Named(Protocol):
    """A row or a write."""

    group: str
    kind: str
    namespace: str
    name: str


def object_key(group: str, kind: str, namespace: str, name: str) -> str:
    """Return the value of the table's "key" index."""
    return f"{group}/{kind}/{namespace}/{name}"


def key_of(item: Named) -> str:
    return object_key(item.group, item.kind, item.namespace, item.name)


def display_name(item: Named) -> str:
    """Return a name for messages: "deployment.apps/web"."""
    return f"{item.kind.lower()}{'.' if item.group else ''}{item.group}/{item.name}"


def is_secret(item: Named) -> bool:
    return item.kind == "Secret" and not item.group


def is_gateway_route(group: str, kind: str) -> bool:
    return group == GATEWAY_GROUP and kind.endswith("Route")


def resource_version(index: int) -> str:
    """Return the first `resourceVersion` of the commit with this Raft index."""
    return str(index * VERSIONS_PER_COMMIT)


def commit_of(version: int | str) -> int:
    """Return the Raft index of the commit that a `resourceVersion` belongs to."""
    return int(version) // VERSIONS_PER_COMMIT


def configures_webhooks(row: KubernetesObject) -> bool:
    """Return whether a row configures admission webhooks, or a conversion webhook."""
    if (row.group, row.kind) != DEFINITION or b'"Webhook"' not in row.json:
        return row.group == WEBHOOK_GROUP
    conversion = json.loads(row.json)["spec"].get("conversion") or {}
    return conversion.get("strategy") == "Webhook"


def encode_object(obj: Object) -> bytes:
    """Return the canonical JSON of an object, without the metadata that the server sets."""
    metadata = {
        key: value for key, value in obj["metadata"].items() if key not in SERVER_SET_METADATA
    }
    return json.dumps(
        {**obj, "metadata": metadata}, sort_keys=True, separators=(",", ":"), allow_nan=False
    ).encode()


def object_of(row: KubernetesObject) -> Object:
    """Return a new copy of the stored object, with the metadata that the server sets."""
    obj: Object = json.loads(row.json)
    metadata = obj["metadata"]
    metadata.update(
        uid=row.id, resourceVersion=resource_version(row.version), generation=row.generation
    )
    if created_at_ms := row.migrated_from_ms or row.created_at_ms:
        metadata["creationTimestamp"] = _timestamp(created_at_ms)
    if row.deleted_at_ms:
        metadata["deletionTimestamp"] = _timestamp(row.deleted_at_ms)
        metadata["deletionGracePeriodSeconds"] = 0
    return obj


def with_field(obj: Any, path: str, value: Any) -> Object:
    """Return a copy with the field at a dotted path set. Missing parents are added."""
    name, _, rest = path.partition(".")
    fields = obj if isinstance(obj, dict) else {}
    return fields | {name: with_field(fields.get(name), rest, value) if rest else value}


def redact(row: KubernetesObject) -> KubernetesObject:
    """Return a Secret's row with null for each value. Other rows are returned as they are.

    Annotations are omitted, because kubectl and other tools copy the whole object into one. Hashes
    are omitted, because they would confirm a guessed value.
    """
    if not is_secret(row):
        return row
    copy = KubernetesObject()
    copy.CopyFrom(row)
    copy.redacted, copy.derived_hash = True, ""
    if row.json:
        obj = json.loads(row.json)
        obj["data"] = dict.fromkeys({**(obj.get("data") or {}), **(obj.pop("stringData", 0) or {})})
        obj["metadata"].pop("annotations", None)
        copy.json = encode_object(obj)
    return copy


def _timestamp(at_ms: int) -> str:
    return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}"
