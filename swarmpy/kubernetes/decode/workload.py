"""What all workloads have in common: a selector, and a template of their pods."""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.core.model.selector import selects
from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata, read_metadata
from swarmpy.kubernetes.decode.pod.pod import read_pod
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.kubernetes.decode.selector import read_selector
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import ServiceSpec


def new_service(metadata: Metadata, kind: str = "") -> ServiceSpec:
    """Return the service that an object becomes; `kind` where its mode does not tell."""
    return ServiceSpec(
        name=metadata.stored_name,
        labels=metadata.labels,
        annotations=metadata.notes,
        kind=kind,
    )


def read_template(
    item: Reader,
    spec: ServiceSpec,
    metadata: Metadata,
    context: Context,
    claims: Mapping[str, str] | None = None,
) -> PodScope:
    """Fill in the pods of `item`, the spec of a workload; return what they are made from."""
    template = item.section("template")
    if template is None:
        item.fault("template", "is missing", "what the pods are made from")
        return PodScope(context, spec.name, metadata.namespace, {}, {})
    of_pods = read_metadata(template, context, is_whole=False)
    scope = PodScope(
        context, spec.name, metadata.namespace, of_pods.labels, of_pods.annotations, claims or {}
    )
    read_pod(template, spec, scope)
    template.done()
    return scope


def check_selector(item: Reader, labels: Mapping[str, str]) -> None:
    """Record a selector that is not that of the workload's own pods. Without one, as in old
    versions, they are selected by all their labels.
    """
    if item.has("selector") and not selects(read_selector(item, "selector"), labels):
        what = "does not select the pods of the template"
        item.fault("selector", what, "labels of template.metadata.labels")


def add_own(asked: Asked, metadata: Metadata, scope: PodScope) -> list[ObjectName]:
    """Have what the pods themselves declare made; return what goes with them when they are deleted,
    which is no data.
    """
    stack = asked.stack(metadata)
    stack.volumes.extend(scope.volumes)
    stack.configs.extend(scope.configs)
    shares = [ObjectName(kind="volume", name=one.name) for one in scope.volumes if one.options]
    return [*(ObjectName(kind="config", name=one.name) for one in scope.configs), *shares]


def add_service(
    asked: Asked, metadata: Metadata, spec: ServiceSpec, scope: PodScope
) -> list[ObjectName]:
    """Have the service made, with what its pods need; return what it is called, and they."""
    asked.stack(metadata).services.append(spec)
    asked.note_networks(spec.task)
    return [ObjectName(kind="service", name=spec.name), *add_own(asked, metadata, scope)]
