"""`swarmpy kubectl`: the verbs that kubectl's users know, over the same swarm.

With `alias kubectl='swarmpy kubectl'` what is written for kubectl runs as it stands.
"""

from __future__ import annotations

import os
from typing import Any

import typer

from swarmpy.cli.lazy import LazyGroup
from swarmpy.errors import SwarmPyError

VERBS = {
    "get": "List objects: pods, deployments, services, nodes, all, ...",
    "describe": "Say all there is to know of objects, and what happened to them.",
    "apply": "Make or change the objects of manifests.",
    "diff": "Say what apply would change.",
    "create": "Make the objects of manifests, which must be new.",
    "replace": "Change the objects of manifests, which must be there.",
    "delete": "Delete objects: by kind and name, by label, or those of manifests.",
    "scale": "Run more or fewer pods.",
    "run": "Run one pod of an image.",
    "expose": "Make a Service that leads to pods.",
    "autoscale": "Let a deployment scale itself.",
    "patch": "Change a part of objects.",
    "edit": "Change objects in your editor.",
    "rollout": "Updates: status, history, undo, pause, resume, restart.",
    "set": "Change the image, variables, resources or selector of objects.",
    "label": "Give objects labels, or take them away.",
    "auth": "Say what somebody may do, and who it is.",
    "annotate": "Note something on workloads and Services.",
    "wait": "Return when objects are gone, or are as asked.",
    "top": "Say what pods and nodes use now.",
    "logs": "Print what a pod's containers said.",
    "exec": "Run a command in a container.",
    "attach": "Take part in what a container itself runs.",
    "cp": "Copy files into a container, or out of it.",
    "port-forward": "Let a port of this machine lead to one of a pod.",
    "proxy": "Answer as Kubernetes' own API does, to programs on this machine.",
    "cordon": "Let nodes keep their pods, and give them no new ones.",
    "uncordon": "Let nodes get pods again.",
    "drain": "Move all pods away from nodes.",
    "taint": "Keep pods off nodes that do not tolerate it.",
    "cluster-info": "Say where the managers answer.",
    "config": "Say which swarm and namespace are meant.",
    "version": "Print the versions of this program and of the managers.",
    "explain": "List the fields of a kind, or below one of them.",
    "api-resources": "List the kinds there are, with their short names.",
}
BEFORE_FLAGS = ("-n", "--namespace", "-v", "--v", "--request-timeout")
"""Flags with a value that may stand before the verb, too."""
REASONS = {
    "NotFound": "NotFound",
    "AlreadyExists": "AlreadyExists",
    "Conflict": "Conflict",
    "PermissionDenied": "Forbidden",
}
"""Class of an error -> the word that scripts look for."""


class Verbs(LazyGroup):
    """Every failure ends with exit code 1, as kubectl's do, but for that of diff, which has 2."""

    packages = ("swarmpy.cli.kubectl",)
    about = VERBS

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Put behind the verb what stands before it: `kubectl -n shop get pods`."""
        before: list[str] = []
        while args and args[0].startswith(BEFORE_FLAGS):
            length = 2 if args[0] in BEFORE_FLAGS else 1
            before, args = [*before, *args[:length]], args[length:]
        return super().parse_args(ctx, [*args[:1], *before, *args[1:]])

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except typer.TyperException as error:
            error.exit_code = 1
            raise
        except SwarmPyError as error:
            if os.environ.get("SWARMPY_DEBUG"):
                raise
            reason = REASONS.get(type(error).__name__)
            before = f"Error from server ({reason})" if reason else "error"
            for line in error.message.splitlines():
                typer.echo(f"{before}: {line}", err=True)
            if error.remedy:
                typer.echo(f"hint: {error.remedy}", err=True)
            differs_is_1 = ctx.invoked_subcommand == "diff"
            raise typer.Exit(2 if differs_is_1 else 1) from error


app = typer.Typer(
    cls=Verbs, no_args_is_help=True, rich_markup_mode=None, pretty_exceptions_enable=False
)


@app.callback()
def top() -> None:
    """Speak to the swarm as kubectl does to Kubernetes. A stack is a namespace.

    alias kubectl='swarmpy kubectl' runs what is written for kubectl. Exit codes: 0 done,
    1 anything else; exec ends with the exit code of its command.
    """
