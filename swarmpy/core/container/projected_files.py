"""Projects configs and secrets into a container as files and environment variables."""

import posixpath
from collections.abc import Callable, Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass

from swarmpy.core.auth.pod_security import volume_violations
from swarmpy.core.container.downward_api import field_value
from swarmpy.core.container.templates.template import (
    check_template,
    expand_environment,
    expand_references,
    expand_variables,
    render,
)
from swarmpy.core.findings.causes import coded
from swarmpy.core.model.binds import DIRECTORY_KEY
from swarmpy.core.model.file_versions import contents, is_live
from swarmpy.core.model.kubernetes.pod_identity import hostname_of
from swarmpy.core.model.pod import all_containers, follows_kubernetes_rules
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import is_sub_path
from swarmpy.core.storage.binds.tree import parse_directory
from swarmpy.errors import InvalidInput, TaskRefused
from swarmpy.pb.binds_pb2 import FileTree
from swarmpy.pb.causes_pb2 import CAUSE_CONFIG
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import ConfigSpec, ContainerSpec, EnvironmentSource, SecretSpec
from swarmpy.pb.types_pb2 import FileReference

DEFAULT_MODE = 0o444
POD_MODE = 0o644
FS_GROUP_MODE = 0o440

type FindSpec = Callable[[str, FileReference], ConfigSpec | SecretSpec | None]
"""Resolves a reference to its current spec. The first argument is "config" or "secret"."""


@dataclass(frozen=True, slots=True)
class ProjectedFile:
    """One file in a container. If `target` is `directory`, it stands for a pod's volume that has
    no files yet.
    """

    target: str
    data: bytes
    uid: int
    gid: int
    mode: int
    directory: str = ""
    """The directory that is mounted as a whole; empty if only the file is mounted."""
    live: bool = False
    """The file is updated in place."""
    secret: bool = False


def projected_files(
    container: ContainerSpec, find: FindSpec, values: Mapping[str, str]
) -> list[ProjectedFile]:
    """Return all files of an expanded container. `values` is the task's template context.

    Raises:
        TaskRefused: a referenced object is missing, or a template cannot be rendered.
    """
    return [
        file
        for kind, references in (("config", container.configs), ("secret", container.secrets))
        for reference in references
        if (kind, reference.key) != ("secret", DIRECTORY_KEY)
        for file in _files(kind, reference, container, find, values)
    ]


def updatable_files(container: ContainerSpec, find: FindSpec) -> ContainerSpec:
    """Return a copy without the directories that lack a required object or key."""
    copy = deepcopy(container)
    fields = (("config", copy.configs), ("secret", copy.secrets))
    stale = {
        _live_directory(one)
        for kind, references in fields
        for one in references
        if is_live(one) and not one.optional and _is_missing(one, find(kind, one))
    }
    for _, references in fields:
        for one in [one for one in references if _live_directory(one) in stale]:
            references.remove(one)
    return copy


def _live_directory(reference: FileReference) -> str:
    return posixpath.dirname(reference.target) if reference.key else reference.target


def _is_missing(reference: FileReference, spec: ConfigSpec | SecretSpec | None) -> bool:
    return spec is None or bool(reference.key and reference.key not in spec.entries)


def projected_directories(container: ContainerSpec, find: FindSpec) -> list[tuple[str, FileTree]]:
    """Return (target, content) of each project directory of a container.

    Raises:
        TaskRefused: its secret is missing, or does not hold a valid directory.
    """
    found = []
    for reference in container.secrets:
        if reference.key == DIRECTORY_KEY:
            data = _parts("secret", reference, _require("secret", reference, find))[DIRECTORY_KEY]
            try:
                found.append((reference.target, parse_directory(data)))
            except InvalidInput as error:
                raise _invalid(f"secret {reference.name!r}: {error.message}") from error
    return found


def expand_task(task: Task, find: FindSpec, values: Mapping[str, str]) -> Task:
    """Return a copy of the task with all references and templates expanded.

    This adds the variables from configs and secrets, renders the templates in the environment,
    hostname and mounts, and expands $(NAME) in containers that enable it.

    Raises:
        TaskRefused: as in `projected_files`.
    """
    copy = Task()
    copy.CopyFrom(task)
    for container in all_containers(copy.spec):
        for name, value in dict(container.environment).items():
            container.environment[name] = _render_field(f"environment {name}", value, values)
        for name, field in container.pod_fields.items():
            container.environment[name] = field_value(field, values)
        if follows_kubernetes_rules(task.spec):
            _set_pod_environment(container, task, find)
        else:
            _set_environment(container, task, find)
        container.hostname = _render_field("hostname", container.hostname, values)
        for mount in container.mounts:
            mount.source = _render_field("mount source", mount.source, values)
            mount.target = _render_field("mount target", mount.target, values)
            mount.sub_path = _render_field("subPath", mount.sub_path, values)
            if not is_sub_path(mount.sub_path):
                raise _invalid(
                    f"subPath {mount.sub_path!r} is outside its volume",
                    remedy="use a relative path without '..'",
                )
    if follows_kubernetes_rules(task.spec):
        _apply_pod_options(copy)
    return copy


def _apply_pod_options(task: Task) -> None:
    """Set a pod's hostname and file modes, and make its files readable by its fsGroup."""
    options = task.spec.pod
    task.hostname = hostname_of(task) or task.hostname
    for container in all_containers(task.spec):
        for reference in (*container.configs, *container.secrets):
            reference.mode = mode_of(reference, POD_MODE)
            if options.HasField("fs_group"):
                reference.gid = options.fs_group
                reference.mode |= FS_GROUP_MODE


def mode_of(reference: FileReference, default: int = DEFAULT_MODE) -> int:
    return reference.mode or (0 if reference.no_permissions else default)


def expand_volume(volume: Volume, task: Task, values: Mapping[str, str]) -> Volume:
    """Return a copy of a volume with the templates in its labels and driver options expanded.

    Raises:
        TaskRefused: a template fails, or the resulting options violate the task's Pod Security
            Standard. Managers can check only the unexpanded options.
    """
    copy = Volume()
    copy.CopyFrom(volume)
    for kind, pairs in (("label", copy.spec.labels), ("option", copy.spec.options)):
        for key, text in dict(pairs).items():
            if _is_valid_template(text):
                pairs[key] = _render_field(
                    f"{kind} {key} of volume {volume.spec.name}", text, values
                )
    if task.pod_security and copy.spec.options != volume.spec.options:
        for violation in volume_violations(copy.spec, task.pod_security):
            raise TaskRefused(f'violates PodSecurity "{task.pod_security}:latest": {violation}')
    return copy


def _is_valid_template(text: str) -> bool:
    """Volumes from earlier releases can have braces that are not a template. They stay literal."""
    try:
        if is_template(text):
            check_template(text)
    except InvalidInput:
        return False
    return is_template(text)


def _set_environment(container: ContainerSpec, task: Task, find: FindSpec) -> None:
    """Add the variables from configs and secrets, and expand $(NAME) in all others."""
    sourced = {
        name: value
        for source in container.environment_from
        for name, value in _variables(source, find)
        if name not in container.environment
    }
    container.environment.update(sourced)
    if container.expands:
        environment = expand_environment({**task.environment, **container.environment}, sourced)
        container.environment.update(environment)
        for argv in (container.command, container.args):
            argv[:] = [expand_variables(argument, environment) for argument in argv]


def _set_pod_environment(container: ContainerSpec, task: Task, find: FindSpec) -> None:
    """Like `_set_environment`, with the kubelet's precedence: Service variables, then `envFrom`,
    then `env`, in which a value can refer only to the variables before it.
    """
    environment = {**task.pod.service_variables, **task.environment}
    by_key: dict[str, str] = {}
    for source in container.environment_from:
        (by_key if source.variable else environment).update(_variables(source, find))
    for name in dict.fromkeys(
        (*container.environment_order, *by_key, *sorted(container.environment))
    ):
        if name in container.environment:
            environment[name] = expand_references(container.environment[name], environment)
        elif name in by_key:
            environment[name] = by_key[name]
    container.environment.update(environment)
    for argv in (container.command, container.args):
        argv[:] = [expand_references(argument, environment) for argument in argv]


def uses_templates(task: Task) -> bool:
    """Return whether the task's spec contains a template, or a field that its node fills in."""
    return any(
        container.pod_fields or any(one.pod_field for one in container.configs)
        for container in all_containers(task.spec)
    ) or any(
        is_template(text)
        for container in all_containers(task.spec)
        for text in (
            *container.environment.values(),
            container.hostname,
            *(mount.source for mount in container.mounts),
            *(mount.target for mount in container.mounts),
            *(mount.sub_path for mount in container.mounts),
        )
    )


def _files(
    kind: str,
    reference: FileReference,
    container: ContainerSpec,
    find: FindSpec,
    values: Mapping[str, str],
) -> Iterator[ProjectedFile]:
    found = find(kind, reference)
    is_absent = reference.optional and _is_missing(reference, found)
    is_empty = found is not None and not (reference.key or found.entries or found.data)
    if container.expands and is_live(reference) and (is_absent or is_empty):
        directory = _live_directory(reference)
        yield ProjectedFile(directory, b"", 0, 0, 0, directory, live=True)
        return
    if is_absent:
        return
    spec = _require(kind, reference, find)
    parts = _parts(kind, reference, spec)
    is_directory = not reference.key and "" not in parts
    directory = reference.target if is_directory else ""
    live = is_live(reference) or reference.follows_pod
    if live and not is_directory:
        directory = posixpath.dirname(reference.target)
    for key, data in parts.items():
        target = posixpath.join(reference.target, key) if is_directory else reference.target
        if reference.pod_field:
            data = field_value(reference.pod_field, values).encode()  # noqa: PLW2901
        elif spec.template:
            data = _render_file(kind, reference, data, container, find, values)  # noqa: PLW2901
        yield ProjectedFile(
            target,
            data,
            reference.uid,
            reference.gid,
            mode_of(reference),
            directory,
            live,
            kind == "secret",
        )


def _require(kind: str, reference: FileReference, find: FindSpec) -> ConfigSpec | SecretSpec:
    spec = find(kind, reference)
    if spec is None:
        raise _invalid(f"{kind} {reference.name!r} was not sent to the node with the task")
    return spec


def _parts(
    kind: str, reference: FileReference, spec: ConfigSpec | SecretSpec
) -> Mapping[str, bytes]:
    """Return the data that a reference selects, by key."""
    if not reference.key:
        return contents(spec)
    if reference.key not in spec.entries:
        raise _invalid(f"{kind} {reference.name!r} has no key {reference.key!r}")
    return {reference.key: spec.entries[reference.key]}


def _variables(source: EnvironmentSource, find: FindSpec) -> Iterator[tuple[str, str]]:
    """Yield (name, value) of the variables of one source."""
    kind = source.WhichOneof("source") or "config"
    reference = source.config if kind == "config" else source.secret
    try:
        parts = _parts(kind, reference, _require(kind, reference, find))
    except TaskRefused:
        if source.optional:
            return
        raise
    if source.variable and len(parts) > 1:
        raise _invalid(
            f"variable {source.variable} needs a single value, but {kind} {reference.name!r} "
            f"has {len(parts)} keys",
            remedy="specify the key",
        )
    for key, data in parts.items():
        name = source.variable or source.prefix + (key or reference.name)
        yield name, _decode(f"variable {name}", data)


def _render_file(
    kind: str,
    reference: FileReference,
    data: bytes,
    container: ContainerSpec,
    find: FindSpec,
    values: Mapping[str, str],
) -> bytes:
    """Render a templated file. It can read only its container's variables, configs and secrets."""

    def other(of_kind: str, name: str) -> str:
        references = container.configs if of_kind == "config" else container.secrets
        for one in references:
            if name in {one.name, one.target, posixpath.basename(one.target)}:
                parts = _parts(of_kind, one, _require(of_kind, one, find))
                if len(parts) == 1:
                    return _decode(f"{of_kind} {name!r}", next(iter(parts.values())))
        raise _invalid(
            f"{kind} {reference.name!r} uses {{{{{of_kind} {name!r}}}}}, "
            f"but the container has no single-file {of_kind} with that name"
        )

    subject = f"{kind} {reference.name!r}"
    functions = {
        "env": lambda name: container.environment.get(name, ""),
        "config": lambda name: other("config", name),
        "secret": lambda name: other("secret", name),
    }
    try:
        return render(_decode(subject, data), values, functions).encode()
    except InvalidInput as error:
        raise _invalid(f"{subject} {error.message}", remedy=error.remedy) from error


def _render_field(subject: str, text: str, values: Mapping[str, str]) -> str:
    if not is_template(text):
        return text
    try:
        return render(text, values, {})
    except InvalidInput as error:
        raise _invalid(f"{subject} {error.message}", remedy=error.remedy) from error


def _decode(subject: str, data: bytes) -> str:
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise _invalid(
            f"{subject} is not valid UTF-8: {error.reason} at byte {error.start}"
        ) from error
    if "\0" in text:
        raise _invalid(f"{subject} contains a NUL byte")
    return text


def _invalid(message: str, *, remedy: str = "") -> TaskRefused:
    return TaskRefused(coded(CAUSE_CONFIG, message), remedy=remedy)
