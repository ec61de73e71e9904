from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.flags import NamespaceOption
from swarmpy.cli.kubectl.output import print_objects
from swarmpy.cli.output import render
from swarmpy.cli.output.table import write_lines
from swarmpy.kubernetes.decode.load import apply_outcomes, load_objects
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE


@dataclass(frozen=True, slots=True)
class GeneratorFlags:
    namespace: NamespaceOption = DEFAULT_NAMESPACE
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only print what would be created.")
    ] = False
    output: Annotated[
        str,
        typer.Option(
            "--output", "-o", metavar="yaml|json|name", help="Print the resource in this format."
        ),
    ] = ""


def create_object(obj: Object, flags: GeneratorFlags, *, quiet: bool = False) -> None:
    """Create a generated object. With --dry-run and -o, only print it as a manifest.

    Raises:
        AlreadyExists: an object with this name exists.
    """
    loaded = load_objects([(obj["kind"].lower(), json.dumps(obj))], namespace=flags.namespace)
    for warning in loaded.warnings:
        render.warn(warning)
    request = loaded.builder.request()
    request.mode, request.dry_run = APPLY_MODE_CREATE, flags.dry_run
    if not (flags.dry_run and flags.output):
        with SyncClient.connect() as client:
            changes = client.apply_objects(request).changes
        for name, outcome in (
            apply_outcomes(loaded.builder.objects, changes) if not (flags.output or quiet) else ()
        ):
            write_lines([f"{name} {outcome}" + (" (dry run)" if flags.dry_run else "")])
    if flags.output:
        print_objects([(find_kind(obj["kind"]), obj)], flags.output, as_list=False)


def build_object(kind: str, api_version: str, name: str, spec: dict[str, Any]) -> Object:
    """Build an object with an `app` label, as kubectl's generators do."""
    metadata = {"name": name, "labels": {"app": name}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}


def build_workload(
    kind: str,
    name: str,
    image: str,
    *,
    command: Sequence[str] = (),
    replicas: int | None = None,
    port: int = 0,
) -> Object:
    """Build a Deployment or a Job with one container."""
    container: dict[str, Any] = {"name": name.partition(".")[0], "image": image}
    if command:
        container["command"] = list(command)
    if port:
        container["ports"] = [{"containerPort": port}]
    pod: dict[str, Any] = {"containers": [container]}
    if kind == "Job":
        pod["restartPolicy"] = "Never"
        return build_object(kind, "batch/v1", name, {"template": {"spec": pod}})
    labels = {"app": name}
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    return build_object(kind, "apps/v1", name, spec)
