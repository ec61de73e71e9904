"""`kubectl set`: change one setting of a workload's containers, or a Service's selector."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.kubectl.change import change_objects
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection

app = group_app("Change one setting of a resource. Changing a workload starts a rollout.")

ALL_CONTAINERS = "*"
ContainersOption = Annotated[
    str, typer.Option("--containers", "-c", metavar="NAME", help="Container name; * selects all.")
]


def split_assignments(args: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split arguments into object names and assignments (NAME=VALUE or NAME-)."""
    names = [arg for arg in args if "=" not in arg and not arg.endswith("-")]
    return names, [arg for arg in args if arg not in names]


def _containers(kind: ResourceType, obj: Object, name: str) -> list[dict[str, Any]]:
    """Return the containers in a pod template that match `name`. Raises InvalidInput."""
    spec = obj["spec"].get("jobTemplate", obj)["spec"]
    if "template" not in spec:
        raise InvalidInput(f"{kind.plural} have no pod template")
    pod_spec = spec["template"]["spec"]
    all_containers = [*pod_spec.get("initContainers", ()), *pod_spec["containers"]]
    found = [obj for obj in all_containers if name in {ALL_CONTAINERS, obj["name"]}]
    if not found:
        available = ", ".join(obj["name"] for obj in all_containers)
        raise InvalidInput(
            f"unable to find container named {name!r}; the containers are {available}"
        )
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
    names, assignments = split_assignments(targets)
    images = pairs(assignments)
    if not images:
        raise InvalidInput("expected CONTAINER=IMAGE", remedy="use *=IMAGE for all containers")

    def change(kind: ResourceType, obj: Object) -> None:
        for name, new_image in images.items():
            for container in _containers(kind, obj, name):
                container["image"] = new_image

    change_objects(names, Selection(namespace, selector), change, "image updated")


@app.command("env", cls=Verb)
def env(
    targets: TargetsArgument,
    containers: ContainersOption = ALL_CONTAINERS,
    show: Annotated[
        bool, typer.Option("--list", help="List the variables instead of changing them.")
    ] = False,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Set or remove environment variables.

    Example: set env deploy/web LEVEL=debug OLD-
    """
    names, assignments = split_assignments(targets)
    removed = {arg[:-1] for arg in assignments if "=" not in arg}
    values = pairs([arg for arg in assignments if "=" in arg])
    if show == bool(assignments):
        raise InvalidInput("expected NAME=VALUE, NAME- or --list")

    def change(kind: ResourceType, obj: Object) -> None:
        for container in _containers(kind, obj, containers):
            before = container.get("env", [])
            if show:
                render.echo(f"# {kind.resource}/{obj['metadata']['name']}, {container['name']}")
                render.echo("".join(f"{obj['name']}={obj.get('value', '')}\n" for obj in before))
            kept = [obj for obj in before if obj["name"] not in {*removed, *values}]
            added = [{"name": name, "value": value} for name, value in values.items()]
            if kept + added != before:
                container["env"] = kept + added

    change_objects(names, Selection(namespace, selector), change, "env updated")


@app.command("resources", cls=Verb)
def resources(
    targets: TargetsArgument,
    limits: Annotated[
        str, typer.Option(metavar="cpu=1,memory=512Mi", help="Resource limits.")
    ] = "",
    requests: Annotated[
        str, typer.Option(metavar="cpu=1,memory=512Mi", help="Resource requests.")
    ] = "",
    containers: ContainersOption = ALL_CONTAINERS,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Set the resource limits and requests of containers."""
    if not (limits or requests):
        raise InvalidInput("expected --limits or --requests")

    def change(kind: ResourceType, obj: Object) -> None:
        for container in _containers(kind, obj, containers):
            requirements = container.setdefault("resources", {})
            for key, text in (("limits", limits), ("requests", requests)):
                if text:
                    requirements.setdefault(key, {}).update(pairs(text.split(",")))

    change_objects(targets, Selection(namespace), change, "resource requirements updated")


@app.command("selector", cls=Verb)
def selector_(targets: TargetsArgument, namespace: NamespaceOption = DEFAULT_NAMESPACE) -> None:
    """Set the selector of a Service.

    Example: set selector service web color=green
    """
    names, assignments = split_assignments(targets)
    labels = pairs([item for arg in assignments for item in arg.split(",")])

    def change(kind: ResourceType, item: Object) -> None:
        if kind.name != "Service":
            raise InvalidInput(f"the selector of {kind.plural} cannot be changed")
        item["spec"]["selector"] = labels

    change_objects(names, Selection(namespace), change, "selector updated")
