"""Manifest handling shared by `apply`, `create`, `replace`, `diff` and `delete`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT, WaitFlags
from swarmpy.cli.flags.parse import duration_s, pairs
from swarmpy.cli.kubectl.flags import NAMESPACE_VARIABLE
from swarmpy.cli.output import render
from swarmpy.cli.output.progress import wait
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.decode.load import (
    MISSING,
    LoadedObjects,
    apply_outcomes,
    load_objects,
    read_sources,
)
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.encode.pod_spec import random_name_suffix
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE, ApplyMode


@dataclass(frozen=True, slots=True)
class ManifestFlags:
    """Flags of the commands that read manifests."""

    files: Annotated[
        list[str] | None,
        typer.Option(
            "--filename", "-f", metavar="FILE", help="A file, a directory, or - for stdin."
        ),
    ] = None
    recursive: Annotated[
        bool, typer.Option("--recursive", "-R", help="Read directories recursively.")
    ] = False
    namespace: Annotated[
        str,
        typer.Option(
            "--namespace", "-n", envvar=NAMESPACE_VARIABLE,
            help="Namespace for resources that specify none. Default: default.",
        ),
    ] = ""  # fmt: skip
    values: Annotated[
        list[str] | None,
        typer.Option(
            "--set", metavar="NAME=VALUE", help="Substitute VALUE for <NAME> and ${NAME}."
        ),
    ] = None
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only print what would change.")] = (
        False
    )
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long to wait.")
    ] = DEFAULT_TIMEOUT  # type: ignore[assignment]  # typer parses defaults as well


@dataclass(frozen=True, slots=True)
class ApplyFlags(ManifestFlags):
    waits: Annotated[bool, typer.Option("--wait", help="Wait until all pods are running.")] = False


def load_manifests(flags: ManifestFlags, *, generate_names: bool = False) -> LoadedObjects:
    """Load the manifests and print any warnings."""
    if not flags.files:
        raise InvalidInput("no manifest was given", remedy="use -f FILE")
    loaded = load_objects(
        read_sources(flags.files, recursive=flags.recursive),
        namespace=flags.namespace,
        values=pairs(flags.values or []),
        generate_suffix=random_name_suffix if generate_names else None,
    )
    for warning in loaded.warnings:
        render.warn(warning)
    return loaded


def apply_manifests(flags: ApplyFlags, mode: ApplyMode.ValueType) -> ApplyRequestBuilder:
    """Apply the manifests, print the outcome for each object, and return what was applied."""
    loaded = load_manifests(flags, generate_names=mode == APPLY_MODE_CREATE)
    request = loaded.builder.request()
    request.mode, request.dry_run = mode, flags.dry_run
    with SyncClient.connect() as client:
        response = client.apply_objects(request)
        for name, outcome in apply_outcomes(loaded.builder.objects, response.changes):
            render.echo(f"{name} {outcome}{dry_run_suffix(flags)}")
        for service in response.services if flags.waits else ():
            wait(client, service, WaitFlags(timeout=flags.timeout))
    return loaded.builder


def delete_manifests(flags: ManifestFlags, *, wait: bool, ignore_missing: bool) -> None:
    """Delete the objects in the manifests. Raises NotFound if one does not exist."""
    loaded = load_manifests(flags)
    objects = [part for obj in loaded.builder.objects for part in obj.parts]
    missing = []
    with SyncClient.connect() as client:
        changes = client.delete_objects(objects, dry_run=flags.dry_run)
        for name, outcome in apply_outcomes(loaded.builder.objects, changes):
            if outcome != MISSING:
                render.echo(f"{name} {outcome}{dry_run_suffix(flags)}")
            elif not ignore_missing:
                missing.append(f"{name} {outcome}")
        if wait and not flags.dry_run:
            services = [obj.name for obj in objects if obj.kind == "service"]
            client.wait_gone(services=services, timeout_s=flags.timeout)
    if missing:
        raise NotFound("\n".join(missing), remedy="everything else was deleted")


def dry_run_suffix(flags: ManifestFlags) -> str:
    """Return the suffix for output lines: " (dry run)" or ""."""
    return " (dry run)" if flags.dry_run else ""
