"""Manifest handling shared by `apply`, `create`, `replace`, `diff` and `delete`."""

import re
from dataclasses import dataclass
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT, WaitFlags, YesOption
from swarmpy.cli.flags.parse import duration_s, pairs
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import NAMESPACE_VARIABLE
from swarmpy.cli.kubectl.objects import fetch_all_kinds, wait_until
from swarmpy.cli.output import render, time
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.progress import explain_interrupt, wait
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, display_name
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.decode.load import MISSING, read_sources
from swarmpy.kubernetes.encode.kinds import WORKLOADS
from swarmpy.kubernetes.encode.pods.pod_spec import random_name_suffix
from swarmpy.kubernetes.update.batch import Applied, apply_documents, delete_documents
from swarmpy.kubernetes.update.manifest import Manifests, read_manifests
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.manifest.sops import reject_encrypted
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE, ApplyMode
from swarmpy.pb.objects_pb2 import KubernetesObject

_OCCURRENCES = re.compile(r" \(\d+ occurrences\)$")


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
    yes: YesOption = False
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long to wait.")
    ] = DEFAULT_TIMEOUT  # type: ignore[assignment]  # typer parses defaults as well

    def guard(self) -> Guard:
        return Guard(yes=self.yes or self.dry_run)


@dataclass(frozen=True, slots=True)
class ApplyFlags(ManifestFlags):
    waits: Annotated[bool, typer.Option("--wait", help="Wait until all pods are running.")] = False


def _reject_ciphertext(source: tuple[str, str]) -> tuple[str, str]:
    """Other kinds may be meant for an operator that decrypts them."""
    name, text = source
    if re.search(r"""\bkind["']?: *["']?Secret\b""", text):
        reject_encrypted(text.encode(), name, "pipe the output of sops --decrypt to -f -")
    return source


def load_manifests(flags: ManifestFlags, *, generate_names: bool = False) -> Manifests:
    """Load the manifests and print any warnings."""
    if not flags.files:
        raise InvalidInput("no manifest was given", remedy="use -f FILE")
    loaded = read_manifests(
        map(_reject_ciphertext, read_sources(flags.files, recursive=flags.recursive)),
        namespace=flags.namespace,
        values=pairs(flags.values or []),
        generate_suffix=random_name_suffix if generate_names else None,
        stored_kinds=fetch_all_kinds,
    )
    FindingPrinter().show(loaded.findings)
    return loaded


def submit(
    client: SyncClient, loaded: Manifests, mode: ApplyMode.ValueType, *, dry_run: bool
) -> Applied:
    """Write the objects, and print the warnings that loading them has not printed already."""
    options, now_s = WriteOptions(dry_run, lenient=True), time.now_ms() / 1000
    applied = client.run(apply_documents(client.client, loaded.documents, mode, options, now_s))
    lines = loaded.warnings
    for warning in dict.fromkeys(applied.warnings):
        message = _OCCURRENCES.sub("", warning.rpartition(": ")[2])
        if not any(message in printed for printed in lines):
            render.warn(warning)
    return applied


def apply_manifests(flags: ApplyFlags, mode: ApplyMode.ValueType, guard: Guard) -> Manifests:
    """Apply the manifests, print the outcome for each object, and return what was applied."""
    loaded = load_manifests(flags, generate_names=mode == APPLY_MODE_CREATE)
    with SyncClient.connect() as client:
        applied = guard.run(partial(submit, client, loaded, mode, dry_run=flags.dry_run))
        for name, outcome in applied.outcomes:
            render.echo(f"{name} {outcome}{dry_run_suffix(flags)}")
        if flags.waits and not flags.dry_run:
            waiting = (row for row in applied.waiting if row.kind in WORKLOADS)
            undo = "apply the previous manifests"
            with explain_interrupt("rollout", undo):
                later = [
                    name
                    for row in waiting
                    for name in _wait_for_services(client, row, flags.timeout)
                ]
            for name in dict.fromkeys([*applied.services, *later]):
                wait(
                    client, client.service(name), WaitFlags(timeout=flags.timeout), "rollout", undo
                )
    return loaded


def _wait_for_services(client: SyncClient, row: KubernetesObject, timeout_s: float) -> list[str]:
    """Wait until a workload has what it refers to, and return the names of its services."""
    names: list[str] = []

    def has_taken_effect(now: ObjectCache) -> bool:
        current = now.tables[TABLE].get(row.id, row)
        names[:] = [part.name for part in current.derived if part.kind == "service"]
        return not current.waiting

    description = f"{display_name(row)}: {row.waiting}"
    wait_until(client, [TABLE], has_taken_effect, timeout_s=timeout_s, description=description)
    return names


def delete_manifests(flags: ManifestFlags, *, wait: bool, ignore_missing: bool) -> None:
    """Delete the objects in the manifests. Raises NotFound if one does not exist."""
    documents = load_manifests(flags).documents
    objects = [part for document in documents for part in document.parts]
    missing = []
    with SyncClient.connect() as client:
        outcomes = flags.guard().run(
            lambda: client.run(delete_documents(client.client, documents, dry_run=flags.dry_run))
        )
        for name, outcome in outcomes:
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
