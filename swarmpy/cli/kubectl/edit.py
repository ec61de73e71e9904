"""`kubectl edit`: open objects in an editor and apply the changes to the swarm."""

from __future__ import annotations

import os
import shlex
import subprocess
import tempfile
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.scope import DEFAULT_NAMESPACE, NamespaceOption, TargetsArgument
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.serialize import as_yaml
from swarmpy.cli.output.table import say
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.kubernetes.encode.selectors import Wanted
from swarmpy.kubernetes.update.rewrite import rewrite

app = verb()

EDITORS = ("KUBE_EDITOR", "VISUAL", "EDITOR")
"""Environment variables that name the editor, in order of precedence. The default is vi."""


@app.command(cls=Verb)
def edit(targets: TargetsArgument, namespace: NamespaceOption = DEFAULT_NAMESPACE) -> None:
    """Edit resources in your editor ($KUBE_EDITOR, $VISUAL or $EDITOR)."""
    asked, wanted = read_targets(targets), Wanted(namespace)
    with SyncClient.connect() as client:
        picture = look(client, asked, wanted, ["stacks"])
        for kind, one in matching(picture, asked, wanted):
            name, before = f"{kind.resource}/{one['metadata']['name']}", as_yaml(one)
            path = _written(before)
            _let_edit(path)
            after = path.read_text()
            if after == before:
                path.unlink()
                say(["Edit cancelled, no changes made."])
                continue
            try:
                client.run(rewrite(client.client, picture, one, after, "edited"))
            except SwarmPyError:
                render.warn(f"your changes were saved to {path}")
                raise
            path.unlink()
            say([f"{name} edited"])


def _written(text: str) -> Path:
    handle, name = tempfile.mkstemp(prefix="kubectl-edit-", suffix=".yaml")
    with os.fdopen(handle, "w") as file:
        file.write(text)
    return Path(name)


def _let_edit(path: Path) -> None:
    editor = next((os.environ[name] for name in EDITORS if os.environ.get(name)), "vi")
    try:
        done = subprocess.run([*shlex.split(editor), str(path)], check=False)
    except OSError as error:
        raise InvalidInput(f"{editor}: {error.strerror}", remedy="set EDITOR") from error
    if done.returncode:
        raise InvalidInput(f"{editor} exited with code {done.returncode}; nothing was changed")
