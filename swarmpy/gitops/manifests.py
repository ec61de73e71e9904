"""Loads a commit's directory of Kubernetes manifests, and applies it as `swarmpy apply` does."""

import json
import os
import re
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from swarmpy.client.api.streams import to_changes
from swarmpy.client.streams import Changes
from swarmpy.core.findings.catalogue.git import EMPTY_SECRET_KEY, UNREPLACED_VARIABLE
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE as KUBERNETES_TABLE
from swarmpy.core.stack.git_source import content_hash, is_named_in, title
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.load import MANIFEST_EXTENSIONS
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.update.batch import apply_documents
from swarmpy.kubernetes.update.manifest import Document, read_manifests
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.manager.git.interface import ControlCalls
from swarmpy.manifest.checkout import is_refused
from swarmpy.manifest.limits import INPUT_MAX_BYTES, ExpansionBudget
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.sops import plaintext
from swarmpy.manifest.text_file import decode_text, name_of, read_bytes
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode, Value
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_ANY,
    ConvertKubernetesObjectsRequest,
    DeployStackResponse,
    GetStackRequest,
    ResolveImagesRequest,
    WatchRequest,
    WriteKubernetesObjectsRequest,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitCommit, GitSource
from swarmpy.rpc.call_warnings import warn


def load_manifests(
    calls: ControlCalls,
    source: GitSource,
    commit: GitCommit,
    directory: Path,
    variables: Mapping[str, str],
    kinds: Sequence[ResourceType],
) -> KubernetesCommit:
    """Raises InvalidManifest, also for an object of another namespace than the stack's."""
    values = _Variables({name: value for name, value in variables.items() if name != "PWD"})
    loaded = read_manifests(
        list(_texts(directory)),
        namespace=source.name,
        rewrite=values.substitute,
        stored_kinds=lambda: kinds,
    )
    problems = Problems()
    for one in loaded.documents:
        namespace = one.resource.name if one.kind.name == "Namespace" else one.resource.namespace
        if namespace and namespace != source.name:
            what = f"belongs to namespace {namespace}, but the stack is {source.name}"
            problems.add(one.tree.place, one.name, what, remedy="follow each namespace separately")
    problems.raise_if_any()
    empty = (
        EMPTY_SECRET_KEY(one.name, key=key)
        for one in loaded.documents
        if one.kind.name == "Secret"
        for key, value in (one.object.get("data") or {}).items()
        if not value
    )
    unset = (UNREPLACED_VARIABLE(name, file=file) for name, file in sorted(values.unset))
    findings = [*loaded.findings, *unset, *empty]
    objects = (json.dumps(one.object, sort_keys=True).encode() for one in loaded.documents)
    commit.content_hash = content_hash(*sorted(objects))
    return KubernetesCommit(calls, source.name, commit, loaded.documents, findings, values.used)


def reject_kustomization(paths: Iterable[Path]) -> None:
    for path in paths:
        if path.name in {"kustomization.yaml", "kustomization.yml", "Kustomization"}:
            directory = Path(name_of(path)).parent
            raise InvalidManifest(
                f"{name_of(path)}: Kustomize is not run, so this file would have no effect",
                remedy="commit the rendered manifests, and follow them with --path rendered: "
                f"mkdir -p rendered && kubectl kustomize {directory} > rendered/all.yaml",
            )


class _Variables:
    """Replaces ${NAME} in parsed values, so that a variable's text is never read as YAML."""

    def __init__(self, values: Mapping[str, str]) -> None:
        self._values = values
        self._budget = ExpansionBudget()
        self.used: set[str] = set()
        self.unset: set[tuple[str, str]] = set()
        """Each name that is left as it is, with its file. It may belong to a shell script."""

    def substitute(self, tree: Value) -> Value:
        self._budget.charge(tree.place, values=1)
        if isinstance(tree, SequenceNode):
            return SequenceNode(tree.place, tuple(map(self.substitute, tree)))
        if isinstance(tree, MappingNode):
            entries = tree.entries.items()
            return MappingNode(
                tree.place, {key: replace(x, value=self.substitute(x.value)) for key, x in entries}
            )

        def value_of(match: re.Match[str]) -> str:
            self.used.add(match[1])
            if match[1] not in self._values:
                self.unset.add((match[1], tree.place.file))
            self._budget.charge(tree.place, characters=len(self._values.get(match[1], "")))
            return self._values.get(match[1], match[0])

        text = re.sub(r"\$\{([A-Za-z_]\w*)\}", value_of, tree.text)
        return tree if text == tree.text else Scalar(tree.place, text, plain=False)


def _texts(directory: Path) -> Iterator[tuple[str, str]]:
    """Yield the name and the decrypted text of each manifest below a directory, unless hidden."""
    size_bytes = 0
    for parent, directories, files in os.walk(directory):
        directories[:] = sorted(name for name in directories if not name.startswith("."))
        reject_kustomization(Path(parent, name) for name in files)
        names = [name for name in sorted(files) if Path(name).suffix in MANIFEST_EXTENSIONS]
        names += (name for name in directories if is_refused(Path(parent, name)))  # to report it
        for path in (Path(parent, name) for name in names if not name.startswith(".")):
            name = name_of(path)
            data = plaintext(read_bytes(path), name)
            if (size_bytes := size_bytes + len(data)) > INPUT_MAX_BYTES:
                what = f"the manifests together are larger than {INPUT_MAX_BYTES >> 20} MiB"
                raise InvalidManifest(f"{name}: {what}", remedy="split the stack")
            yield name, decode_text(data, name)


@dataclass(frozen=True, slots=True)
class KubernetesCommit:
    """Implements LoadedCommit."""

    calls: ControlCalls
    stack: str
    commit: GitCommit
    documents: Sequence[Document]
    findings: Sequence[Finding]
    variables: set[str]
    """The names that its manifests refer to."""
    silence: Sequence[str] = ()

    unbuilt = None

    def service_hash(self, name: str) -> bytes | None:
        for one in self.documents:
            spec = one.object.get("spec")
            template = spec.get("template") if isinstance(spec, dict) else None
            if template and name == f"{self.stack}_{one.resource.name}":
                return content_hash(json.dumps(template, sort_keys=True).encode())
        return None

    async def missing_images(self) -> dict[str, str]:
        """Only images that are named after the commit count. Others are pulled until they exist."""
        images = {image for one in self.documents for image in _images(one.object)}
        wanted = [image for image in images if is_named_in(self.commit, image)]
        request = ResolveImagesRequest(images=wanted, namespace=self.stack)
        return dict((await self.calls.call("ResolveImages", request)).errors)

    async def deploy(self, *, dry_run: bool) -> DeployStackResponse:
        options = WriteOptions(dry_run, reason=title(self.commit), lenient=True)
        api, now_s = LeaderObjects(self.calls), self.commit.seen_at_ms / 1000
        applied = await apply_documents(api, self.documents, APPLY_MODE_ANY, options, now_s)
        for text in applied.warnings:
            warn(text)
        if dry_run or not applied.services:
            return DeployStackResponse(changes=applied.changes)
        stack = await self.calls.call("GetStack", GetStackRequest(stack=self.stack))
        services = [row for row in stack.services if row.spec.name in applied.services]
        return DeployStackResponse(stack=stack.stack, changes=applied.changes, services=services)


@dataclass(frozen=True, slots=True)
class LeaderObjects:
    """Implements ObjectApi inside the leader."""

    calls: ControlCalls

    async def watch(self, tables: Sequence[str], **fields: Any) -> AsyncGenerator[Changes]:
        """Yield only the current state."""
        native = [table for table in tables if table != KUBERNETES_TABLE]
        yield to_changes(
            await self.calls.first_response("Watch", WatchRequest(tables=native, **fields))
        )

    async def write_kubernetes_objects(self, writes: Iterable[Any], **fields: Any) -> Any:
        request = WriteKubernetesObjectsRequest(writes=writes, **fields)
        return await self.calls.call("WriteKubernetesObjects", request)

    async def convert_kubernetes_objects(self, kind: str, version: str, objects: Any) -> Any:
        request = ConvertKubernetesObjectsRequest(kind=kind, api_version=version, objects=objects)
        return (await self.calls.call("ConvertKubernetesObjects", request)).objects


def _images(value: Any) -> Iterator[str]:
    """Yield the images of pod templates, unless only the pod's pull secret can look them up."""
    if isinstance(value, dict) and not value.get("imagePullSecrets"):
        for key in ("containers", "initContainers"):
            items = value[key] if isinstance(value.get(key), list) else ()
            yield from (str(x["image"]) for x in items if isinstance(x, dict) and x.get("image"))
        for inner in value.values():
            yield from _images(inner)
