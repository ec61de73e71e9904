"""`kubectl set`: change one setting of a workload's containers, or a Service's selector."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.kubectl.change import change_each
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import noun
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import Wanted

app = noun("Change one setting of a resource. Changing a workload starts a rollout.")

ANY = "*"
ContainersOption = Annotated[
    str, typer.Option("--containers", "-c", metavar="NAME", help="Container name; * selects all.")
]


def split(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split arguments into object names and assignments (NAME=VALUE or NAME-)."""
    names = [word for word in words if "=" not in word and not word.endswith("-")]
    return names, [word for word in words if word not in names]


def _containers(kind: Kind, one: Object, name: str) -> list[dict[str, Any]]:
    """Return the containers in a pod template that match `name`. Raises InvalidInput."""
    spec = one["spec"].get("jobTemplate", one)["spec"]
    if "template" not in spec:
        raise InvalidInput(f"{kind.plural} have no pod template")
    within = spec["template"]["spec"]
    every = [*within.get("initContainers", ()), *within["containers"]]
    found = [one for one in every if name in {ANY, one["name"]}]
    if not found:
        there = ", ".join(one["name"] for one in every)
        raise InvalidInput(f"unable to find container named {name!r}; the containers are {there}")
    return found


@app.command("image", cls=Verb)
def image(
    targets: TargetsArgument,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Set container images.

    Example: set image deployment/web web=nginx:2
    """
    names, given = split(targets)
    images = pairs(given)
    if not images:
        raise InvalidInput("expected CONTAINER=IMAGE", remedy="use *=IMAGE for all containers")

    def change(kind: Kind, one: Object) -> None:
        for name, wanted in images.items():
            for container in _containers(kind, one, name):
                container["image"] = wanted

    change_each(names, Wanted(namespace, selector), change, "image updated")


@app.command("env", cls=Verb)
def env(
    targets: TargetsArgument,
    containers: ContainersOption = ANY,
    show: Annotated[
        bool, typer.Option("--list", help="List the variables instead of changing them.")
    ] = False,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Set or remove environment variables.

    Example: set env deploy/web LEVEL=debug OLD-
    """
    names, given = split(targets)
    leaving = {word[:-1] for word in given if "=" not in word}
    wanted = pairs([word for word in given if "=" in word])
    if show == bool(given):
        raise InvalidInput("expected NAME=VALUE, NAME- or --list")

    def change(kind: Kind, one: Object) -> None:
        for container in _containers(kind, one, containers):
            before = container.get("env", [])
            if show:
                typer.echo(f"# {kind.resource}/{one['metadata']['name']}, {container['name']}")
                typer.echo("".join(f"{one['name']}={one.get('value', '')}\n" for one in before))
            kept = [one for one in before if one["name"] not in {*leaving, *wanted}]
            added = [{"name": name, "value": value} for name, value in wanted.items()]
            if kept + added != before:
                container["env"] = kept + added

    change_each(names, Wanted(namespace, selector), change, "env updated")


@app.command("resources", cls=Verb)
def resources(
    targets: TargetsArgument,
    limits: Annotated[
        str, typer.Option(metavar="cpu=1,memory=512Mi", help="Resource limits.")
    ] = "",
    requests: Annotated[
        str, typer.Option(metavar="cpu=1,memory=512Mi", help="Resource requests.")
    ] = "",
    containers: ContainersOption = ANY,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Set the resource limits and requests of containers."""
    if not (limits or requests):
        raise InvalidInput("expected --limits or --requests")

    def change(kind: Kind, one: Object) -> None:
        for container in _containers(kind, one, containers):
            said = container.setdefault("resources", {})
            for key, typed in (("limits", limits), ("requests", requests)):
                if typed:
                    said.setdefault(key, {}).update(pairs(typed.split(",")))

    change_each(targets, Wanted(namespace), change, "resource requirements updated")


@app.command("selector", cls=Verb)
def selector_(targets: TargetsArgument, namespace: NamespaceOption = DEFAULT_NAMESPACE) -> None:
    """Set the selector of a Service.

    Example: set selector service web color=green
    """
    names, given = split(targets)
    labels = pairs([one for word in given for one in word.split(",")])

    def change(kind: Kind, one: Object) -> None:
        if kind.name != "Service":
            raise InvalidInput(f"the selector of {kind.plural} cannot be changed")
        one["spec"]["selector"] = labels

    change_each(names, Wanted(namespace), change, "selector updated")
