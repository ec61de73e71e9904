"""Reads the lifecycle hooks of a service: `pre_start`, `post_start` and `pre_stop`.

Source: https://github.com/compose-spec/compose-spec/blob/main/05-services.md#post_start
"""

import shlex

from swarmpy.manifest.compose.merge import merge, remove_merge_tags
from swarmpy.manifest.compose.service.container import read_argv
from swarmpy.manifest.compose.service.pods import ReadContainer
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Entry, MappingNode, Scalar
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.pb.types_pb2 import ExecAction, Hook

NOT_INHERITED = frozenset(
    {
        "attach", "build", "container_name", "depends_on", "deploy", "develop", "expose",
        "external_links", "healthcheck", "hostname", "links", "networks", "ports", "post_start",
        "pre_start", "pre_stop", "profiles", "restart", "scale", "stdin_open", "tty",
        "volumes_from", "x-swarmpy",
    }
)  # fmt: skip
"""The service keys that `pre_start` containers do not inherit."""
PRE_START_PREFIX = "pre-start-"


def read_hooks(service: Reader, container: ContainerSpec) -> None:
    """Read `post_start` and `pre_stop`, which run inside the container."""
    for key in ("post_start", "pre_stop"):
        hooks = [Reader(item, path, service.problems) for path, item in service.items(key)]
        if not hooks:
            continue
        user, is_privileged = _identity(hooks[0])
        for hook in hooks[1:]:
            if _identity(hook) != (user, is_privileged):
                what = "user or privileged differs from the first hook, and all run as one script"
                remedy = "give them the same values, and change the user with su in the command"
                service.problems.add(hook.place, hook.path, what, remedy=remedy)
        lines = [_command(hook) for hook in hooks]
        if len(lines) == 1 and lines[0][1] is None:
            command = lines[0][0]
        else:
            command = [
                "/bin/sh",
                "-c",
                " && ".join(line or shlex.join(argv) for argv, line in lines),
            ]
        found = Hook(exec=ExecAction(command=command), user=user, privileged=is_privileged)
        getattr(container, key).CopyFrom(found)


def _identity(hook: Reader) -> tuple[str, bool]:
    return hook.text("user"), hook.boolean("privileged")


def _command(hook: Reader) -> tuple[list[str], str | None]:
    """Return a hook's arguments, and a shell command line if it needs a shell."""
    argv = read_argv(hook, "command")
    variables = [f"{key}={value or ''}" for key, value in hook.pairs("environment").items()]
    directory = hook.text("working_dir")
    hook.done()
    if not argv:
        hook.error("command", "is missing", "a program and its arguments")
    if not variables and not directory:
        return argv, None
    line = shlex.join(["env", *variables, *argv])
    return argv, f"(cd {shlex.quote(directory)} && {line})" if directory else line


def read_pre_start(service: Reader, task: TaskSpec, read_container: ReadContainer) -> None:
    """Add `pre_start` as init containers. They inherit unset keys from the service."""
    for number, (path, item) in enumerate(service.items("pre_start"), 1):
        if not isinstance(item, MappingNode):
            Reader(item, path, service.problems)  # records the error
            continue
        inherited = _inherited(service, task.containers[0].image)
        reader = Reader(remove_merge_tags(merge(inherited, item)), path, service.problems)
        if not reader.boolean("per_replica"):
            what = "runs before every task, not once per service"
            service.problems.warn(item.place, path, what)
        task.init_containers.append(read_container(f"{PRE_START_PREFIX}{number}", reader))
        reader.done()


def _inherited(service: Reader, image: str) -> MappingNode:
    entries = {key: entry for key, entry in service.entries().items() if key not in NOT_INHERITED}
    entries["image"] = Entry(service.place, Scalar(service.place, image, plain=False))
    return MappingNode(service.place, entries)
