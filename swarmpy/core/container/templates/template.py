"""Expands Swarm's Go templates and Kubernetes' $(NAME) references in container specs.

    {{.Service.Name}}  {{.Task.Slot}}  {{.Node.Hostname}}   one of FIELDS
    {{index .Service.Labels "KEY"}}                         a label of the service
    {{env "X"}}  {{secret "name"}}  {{config "name"}}       only in configs and secrets
    {{"{{"}}                                                literal braces

parser.py describes the syntax, and functions.py has the other functions.

    $(NAME)   a variable of the container; left unchanged if it is not defined
    $$(NAME)  the literal text $(NAME)

Sources:
https://docs.docker.com/reference/cli/docker/service/create/#create-services-using-templates
https://kubernetes.io/docs/tasks/inject-data-application/define-interdependent-environment-variables/
"""

import re
from collections.abc import Collection, Mapping, Sequence

from swarmpy.core.container.downward_api import pod_values
from swarmpy.core.container.templates.evaluator import Functions, check, evaluate
from swarmpy.core.container.templates.functions import Struct, Value, to_text
from swarmpy.core.container.templates.parser import Action, Constant, Node, Selector, parse_template
from swarmpy.core.model.events import task_name
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.template_text import is_template
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import NodeDescription, Task

_REFERENCE = re.compile(r"\$(\$\(|\(([^()]+)\))")
_REFERENCE_OR_ESCAPE = re.compile(r"\$(?:\$|\(([^)]*)\))")


def expand_variables(text: str, environment: Mapping[str, str]) -> str:
    """Replace each $(NAME) that `environment` defines with its value."""

    def value(found: re.Match[str]) -> str:
        if found[2] is None:
            return "$("
        return environment.get(found[2], found[0])

    return _REFERENCE.sub(value, text) if "$" in text else text


def expand_references(text: str, environment: Mapping[str, str]) -> str:
    """Like `expand_variables`, but as in Kubernetes every $$ is an escaped $."""
    return _REFERENCE_OR_ESCAPE.sub(
        lambda found: "$" if found[1] is None else environment.get(found[1], found[0]), text
    )


def escape_references(text: str, *, is_kubernetes: bool) -> str:
    """Return what `expand_references`, or else `expand_variables`, turns into `text`."""
    return text.replace("$", "$$") if is_kubernetes else text.replace("$(", "$$(")


def expand_environment(
    environment: Mapping[str, str], verbatim: Collection[str] = ()
) -> dict[str, str]:
    """Expand the references between the variables, except in the values of those in `verbatim`.

    Circular references are left unexpanded.
    """
    done = {name: environment[name] for name in verbatim}

    def resolve(name: str, above: tuple[str, ...]) -> str:
        if name not in done:
            text = environment[name]
            inner = {
                other: resolve(other, (*above, name))
                for _, other in _REFERENCE.findall(text)
                if other in environment and other not in above and other != name
            }
            done[name] = expand_variables(text, inner)
        return done[name]

    return {name: resolve(name, ()) for name in environment}


FIELDS = (
    ".Service.ID",
    ".Service.Name",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Address",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
    ".Task.Hostname",
    ".Task.Address",
)
LABEL_PREFIX = ".Service.Labels."
"""Precedes the key of each service label in a template context."""
FUNCTIONS = ("config", "env", "secret")
"""The additional functions of configs and secrets."""
_OWN_FIELD = re.compile(r"(?<!\w)\.(?:Service|Node|Task)\b")
UNKNOWN = "\0"
"""Stands for text that is not known until the task has a node. See `render`."""


def is_foreign_template(text: str) -> bool:
    """Return whether text with braces is meant for another program: it is not a valid template,
    and names no field of the service, node or task, as a mistyped one would.
    """
    if not is_template(text) or _OWN_FIELD.search(text, text.index("{{")):
        return False
    try:
        check_template(text)
    except InvalidInput:
        return True
    return False


def render(text: str, values: Mapping[str, str], functions: Functions) -> str:
    """Return the output of a template. `values` has the fields by path, as in FIELDS.

    If the task's id is UNKNOWN, the result is a pattern that covers every possible output.
    Authorization checks that pattern before any task exists.

    Raises:
        InvalidInput: the template is invalid, or fails for these values. Errors of `functions`
            propagate.
    """
    nodes = parse_template(text)
    if values.get(".Task.ID") == UNKNOWN:
        return _pattern(nodes, values)
    return evaluate(nodes, _context(values), functions)


def check_template(text: str, functions: tuple[str, ...] = ()) -> None:
    """Raise InvalidInput if any branch of a template is invalid, given these extra functions."""
    sample = _context(dict.fromkeys(FIELDS, ""))
    check(parse_template(text), sample, dict.fromkeys(functions, lambda _: ""))


def values_of(task: Task, node: NodeDescription, address: str = "") -> dict[str, str]:
    """Return the template context of a task on a node that advertises `address`.

    As in Swarm, the slot of a global service's task is its node id. A one-off task has the
    service and slot of its origin, so that templates select the same volumes.
    """
    origin = task.one_off if is_one_off(task) else task
    slot = str(origin.slot or task.node_id)
    values = (
        origin.service_id,
        origin.service_name,
        task.node_id,
        node.hostname,
        address,
        node.platform.os,
        node.platform.architecture,
        task.pod.uid or task.id,
        f"{task.service_name}.{slot}.{task.id}",
        slot,
        task.pod.name or (task.name and task.hostname) or task_name(task),
        task.addresses[0].address.partition("/")[0] if task.addresses else "",
    )
    pairs = (*task.service_labels.items(), *task.pod.labels.items())
    labels = {LABEL_PREFIX + key: value for key, value in pairs}
    of_pod = pod_values(task, node) if follows_kubernetes_rules(task.spec) else {}
    return dict(zip(FIELDS, values, strict=True)) | labels | of_pod


def may_use_service_labels(task: Task) -> bool:
    """Return whether a task refers to them, or has a config, secret or mount that could."""
    return any(
        container.configs
        or container.secrets
        or container.mounts
        or any(map(is_template, (container.hostname, *container.environment.values())))
        for container in all_containers(task.spec)
    )


def _context(values: Mapping[str, str], path: str = "") -> Struct:
    """Nest the values whose paths start with `path`."""
    fields: dict[str, Value] = {}
    for key in FIELDS:
        if key in values and key.startswith(f"{path}."):
            name, nested, _ = key.removeprefix(f"{path}.").partition(".")
            if name not in fields:
                fields[name] = _context(values, f"{path}.{name}") if nested else values[key]
    if path == ".Service":
        fields["Labels"] = {
            key.removeprefix(LABEL_PREFIX): value
            for key, value in values.items()
            if key.startswith(LABEL_PREFIX)
        }
    return Struct(path, fields)


def _pattern(nodes: Sequence[Node], values: Mapping[str, str]) -> str:
    """Expand plain fields and constants, up to the first action that is anything else.

    From there on the user can produce any text, so the pattern ends with UNKNOWN on both sides of
    a dot: as a hostname, it could be in any domain.
    """
    parts = []
    for node in nodes:
        match node:
            case str():
                parts.append(node)
            case Action(pipeline=((Constant(value),),), variables=()):
                parts.append(to_text(value))
            case Action(pipeline=((Selector(".", fields),),), variables=()) if (
                path := "." + ".".join(fields)
            ) in FIELDS:
                parts.append(values[path])
            case _:
                return "".join(parts) + f"{UNKNOWN}.{UNKNOWN}"
    return "".join(parts)
