"""`kubectl edit`: open objects in an editor and apply the changes to the swarm."""

import os
import shlex
import subprocess
import tempfile
from functools import partial
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.cli.flags.base import YesOption
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.change import change_object
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption, TargetsArgument
from swarmpy.cli.kubectl.objects import fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.kubectl.output import without_managed_fields
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.table import write_lines
from swarmpy.cli.output.yaml_text import as_yaml
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.manifest import read_edited
from swarmpy.manifest.text_file import decode_text

app = verb()

EDITOR_VARIABLES = ("KUBE_EDITOR", "VISUAL", "EDITOR")
"""Environment variables that name the editor, in order of precedence. The default is vi."""


@app.command(cls=Verb)
def edit(
    targets: TargetsArgument, namespace: NamespaceOption = DEFAULT_NAMESPACE, yes: YesOption = False
) -> None:
    """Edit resources in your editor ($KUBE_EDITOR, $VISUAL or $EDITOR)."""
    parsed_targets, selection = parse_targets(targets), Selection(namespace)
    guard = Guard(yes=yes)
    with SyncClient.connect() as client:
        cache = fetch_snapshot(client, parsed_targets, selection)
        for kind, obj in select_objects(cache, parsed_targets, selection):
            name, before = (
                f"{kind.resource}/{obj['metadata']['name']}",
                as_yaml(without_managed_fields(obj)),
            )
            path = _write_temp_file(before)
            _run_editor(path)
            after = decode_text(path.read_bytes(), str(path))
            if after == before:
                path.unlink()
                write_lines(["Edit cancelled, no changes made."])
                continue
            change = partial(_replace, str(path), after)
            try:
                guard.run(partial(change_object, client, kind, obj, change, "edited"))
            except SwarmPyError:
                render.warn(f"your changes were saved to {path}")
                raise
            path.unlink()
            write_lines([f"{name} edited"])


def _replace(file: str, text: str, kind: ResourceType, obj: Object) -> None:
    edited = read_edited(text, file, kind)
    obj.clear()
    obj.update(edited)


def _write_temp_file(text: str) -> Path:
    handle, name = tempfile.mkstemp(prefix="kubectl-edit-", suffix=".yaml")
    with os.fdopen(handle, "w", encoding="utf-8") as file:
        file.write(text)
    return Path(name)


def _run_editor(path: Path) -> None:
    editor = next((os.environ[name] for name in EDITOR_VARIABLES if os.environ.get(name)), "vi")
    try:
        process = subprocess.run([*shlex.split(editor), str(path)], check=False)
    except OSError as error:
        raise InvalidInput(f"{editor}: {error.strerror}", remedy="set EDITOR") from error
    if process.returncode:
        raise InvalidInput(f"{editor} exited with code {process.returncode}; nothing was changed")
