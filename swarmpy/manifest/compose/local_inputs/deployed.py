"""Resolves a deployed stack's Compose text again without its checkout, to apply stored variables.

A deployment records which parts of the stack came from the deploying machine: `describe_inputs`.
`without_local_inputs` replaces those parts of the text with what runs, and reports the others.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from swarmpy.core.findings.catalogue.manifest import CONTENT_KEPT, IMAGE_KEPT
from swarmpy.core.model.pod import all_containers
from swarmpy.core.stack.running_stack import RunningStack
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.service.hooks import PRE_START_PREFIX
from swarmpy.manifest.interpolate import traced, traced_variables
from swarmpy.manifest.reader import EXTENSION, Reader, is_null_node
from swarmpy.manifest.tree import (
    Entry,
    MappingNode,
    Scalar,
    SequenceNode,
    SourcePosition,
    Value,
    child,
    child_text,
    scalars_in,
    variables_in,
)
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE, Finding
from swarmpy.pb.objects_pb2 import StackInputs
from swarmpy.pb.specs_pb2 import ContainerSpec

_WORKLOADS = ("services", "jobs")
_FILES = ("configs", "secrets")
_DIRECTORY_VARIABLES = frozenset({"HOME", "PWD"})


def placeholders(inputs: StackInputs) -> dict[str, str]:
    """Return stand-ins for the local variables, whose values were not recorded."""
    return traced({name: name for name in inputs.local_variables}) | dict(inputs.directories)


def relevant_findings(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Omit the notes that the text's deployment has shown, and that content is kept."""
    for one in findings:
        is_repeated = one.severity == FINDING_SEVERITY_NOTE and one.code != IMAGE_KEPT.code
        if not is_repeated and one.code != CONTENT_KEPT.code:
            yield one


def describe_inputs(
    tree: Value, context: Context, local: Mapping[str, str], delivered: Collection[str]
) -> StackInputs:
    """Return the names, but not the content, of what a project has taken from this machine.

    `local` are the used variables that the stack has not supplied. `delivered` are the paths of the
    bind sources that belong to the project.
    """
    inputs = StackInputs(
        local_variables=sorted({*local, *context.stored.not_overridden}),
        directories={name: local[name] for name in _DIRECTORY_VARIABLES.intersection(local)},
    )
    derived = {name for name, value in local.items() if traced_variables(value)}
    for text, (path, values) in context.env_file_values.items():
        env_file = inputs.env_files.add(path=text)
        env_file.is_default = path == context.stored.env_file
        env_file.is_missing = path not in context.env_texts
        env_file.names[:] = sorted(values)
        derived.update(name for name, value in values.items() if traced_variables(value))
    inputs.derived_variables[:] = sorted(derived)
    for kind in _FILES:
        for name, section in _entries(child(tree, kind)):
            if text := child_text(section, "file"):
                inputs.files[f"{kind}.{name}"] = text
    paths = {bind.text: bind.path for bind in context.binds}
    for mount in _all_mounts(tree):
        source, target = _source_and_target(mount)
        if source in paths and (paths[source] in delivered or not source.startswith("/")):
            inputs.binds[f"{source}:{target}"] = paths[source]
    return inputs


def without_local_inputs(tree: Value, running: RunningStack, context: Context) -> Value:
    """Return a tree that needs nothing from the deploying machine. Errors go to the context."""
    return _Rewriter(running, context).project(tree)


class _Rewriter:
    def __init__(self, running: RunningStack, context: Context) -> None:
        self._inputs = running.revision.inputs
        self._workloads = running.workloads
        self._context = context
        self._stored = context.stored.names
        self._unknown = set(self._inputs.local_variables).difference(self._stored)
        """The variables that have only placeholders."""

    def project(self, tree: Value) -> Value:
        for key in _WORKLOADS:
            sections = {name: self._workload(name, one) for name, one in _entries(child(tree, key))}
            tree = _with_children(tree, key, sections)
        for kind in _FILES:
            files = {name: self._file(kind, name, x) for name, x in _entries(child(tree, kind))}
            tree = _with_children(tree, kind, files)
        for key, value in _entries(tree):
            if key == EXTENSION or not (key == "name" or key.startswith("x-")):
                self._refuse_placeholders(key, value)
        return tree

    def _refuse_placeholders(self, key: str, value: Value) -> None:
        for scalar in scalars_in(value):
            for name in scalar.place.variables & self._unknown:
                self._refuse_variable(scalar.place, key, name, "came from a shell or an env file")

    def _refuse_variable(self, place: SourcePosition, key: str, name: str, why: str) -> None:
        remedy = f"store it: swarmpy stack env set {self._context.stack} {name}=VALUE"
        self._context.problems.add(place, key, f"the value of {name} {why}", remedy=remedy)

    def _refuse_derived(self, place: SourcePosition, key: str, names: Collection[str]) -> None:
        for name in set(names).intersection(self._inputs.derived_variables):
            self._refuse_variable(place, key, name, "is made of stored variables in an env file")

    def _refuse_path(self, place: SourcePosition, key: str, text: str) -> None:
        self._context.problems.add(place, key, f"the last deployment did not read {text!r}")

    def _file(self, kind: str, name: str, section: Value) -> Value | None:
        """Return a config or secret. One with `file` keeps its content, and None is left out."""
        key, variable = f"{kind}.{name}", child_text(section, "environment")
        if file := child(section, "file"):
            text = child_text(section, "file")
            is_local = variables_in(file) and variables_in(file) <= self._unknown
            if text != self._inputs.files.get(key) and not is_local:
                self._refuse_path(file.place, key, text)
        elif variable in self._unknown:
            self._refuse_derived(section.place, key, [variable])
        elif not variable or variable in self._context.variables(section.place):
            return section
        elif self._is_deployed(kind, name, section):
            self._refuse_variable(section.place, key, variable, "is no longer stored")
        if not self._is_deployed(kind, name, section):
            return None  # no service has used it, and its source was missing
        return _with(section, {"file": _text(section, name), "environment": None})

    def _is_deployed(self, kind: str, name: str, section: Value) -> bool:
        stored_name = child_text(section, "name") or self._context.stored_name(name)
        return stored_name in (self._context.deployed or {}).get(kind, ())

    def _workload(self, name: str, section: Value) -> Value:
        profiles = [one.text for one in scalars_in(child(section, "profiles"))]
        if not self._context.is_active(profiles):
            return self._inactive(section)
        workload = self._workloads.get(self._context.stored_name(name))
        # A service that shares another's network is a container in the pod of that one.
        candidates = [workload] if workload else list(self._workloads.values())
        running = {one.name: one for spec in candidates for one in all_containers(spec.task)}
        for key in ("containers", "init_containers"):
            if extension := child(section, EXTENSION):
                members = _entries(child(extension, key))
                changed = {x: self._container(x, one, running.get(x)) for x, one in members}
                section = _with(section, {EXTENSION: _with_children(extension, key, changed)})
        if isinstance(hooks := child(section, "pre_start"), SequenceNode):
            items = []
            for number, hook in enumerate(hooks, 1):
                hook_name = f"{PRE_START_PREFIX}{number}"
                items.append(self._container(hook_name, hook, running.get(hook_name)))
            section = _with(section, {"pre_start": replace(hooks, items=tuple(items))})
        return self._container(name, section, running.get(name))

    def _inactive(self, section: Value) -> Value:
        """Keep what active services can refer to. Errors in the rest are tolerated."""
        kept = {"profiles", "container_name", "volumes", "volumes_from"}
        dropped = {key: None for key, _ in _entries(section) if key not in kept}
        return _with(section, {**dropped, "volumes": self._mounts(section, is_active=False)})

    def _container(self, name: str, section: Value, running: ContainerSpec | None) -> Value:
        changes = {
            "build": None,
            "image": self._image(name, section, running),
            "env_file": None,
            "environment": self._environment(name, section, running or ContainerSpec()),
            "volumes": self._mounts(section, is_active=True),
        }
        return _with(section, changes)

    def _image(self, name: str, section: Value, running: ContainerSpec | None) -> Value | None:
        """Return the image that runs, unless stored variables alone name another to be pulled."""
        image, build = child(section, "image"), child(section, "build")
        if build is not None and is_null_node(build):
            build = None
        if running is None and build is not None:
            self._context.problems.add(build.place, name, "runs no image, and none is built here")
        if running is None or (image is None and build is None):
            return image
        names = variables_in(image)
        if build is not None or not names.isdisjoint(self._inputs.local_variables):
            names |= variables_in(build) | self._inherited_arguments(build)
            if unapplied := sorted(names.intersection(self._stored)):
                self._context.problems.findings.append(IMAGE_KEPT(*unapplied, service=name))
        elif names and child_text(section, "image") != running.image.partition("@")[0]:
            return image
        return _text(section, running.image)

    def _inherited_arguments(self, build: Value | None) -> set[str]:
        if not isinstance(build, MappingNode):
            return set()
        arguments = Reader(build, "build", self._context.problems).pairs("args")
        variables = self._context.variables(build.place)
        return {name for name, value in arguments.items() if value is None and name in variables}

    def _environment(self, name: str, section: Value, running: ContainerSpec) -> Value:
        """Return `environment` as a mapping that includes the variables of `env_file`."""
        reader = Reader(section, name, self._context.problems)
        declared, positions = reader.pairs("environment"), reader.pair_positions("environment")
        variables = self._context.variables(section.place)
        values = self._from_env_files(reader, running, declared)
        for key, written in declared.items():
            value = variables.get(key) if written is None else written
            names = positions[key].variables | traced_variables(value)
            unknown = names & self._unknown
            if unknown and (unknown != names or key not in running.environment):
                self._refuse_placeholders(
                    name, Scalar(positions[key].depending_on(names), "", plain=False)
                )
            elif unknown:
                self._refuse_derived(positions[key], name, unknown)
                values[key] = running.environment[key]
            elif value is not None:
                values[key] = value
        entries = {key: Entry(section.place, _text(section, text)) for key, text in values.items()}
        return MappingNode(section.place, entries)

    def _from_env_files(
        self, reader: Reader, running: ContainerSpec, declared: Collection[str]
    ) -> dict[str, str]:
        """Return the running values of the files' keys. Stored ones override those of `.env`."""
        stored, values = self._context.stored, dict[str, str]()
        for item in _items(reader.value("env_file")):
            text = item.text if isinstance(item, Scalar) else child_text(item, "path")
            env_file = next((one for one in self._inputs.env_files if one.path == text), None)
            if env_file is None:
                self._refuse_path(item.place, reader.path, text)
                continue
            names = set(env_file.names).difference(declared)
            kept = names & self._unknown if env_file.is_default else names
            self._refuse_derived(item.place, reader.path, kept)
            values |= {key: value for key, value in running.environment.items() if key in kept}
            if env_file.is_default and env_file.is_missing:
                values |= stored.overrides(set(stored.names) - set(self._context.secret_variables))
            elif env_file.is_default:
                values |= stored.overrides(set(env_file.names).intersection(stored.names))
        return values

    def _mounts(self, section: Value, *, is_active: bool) -> Value | None:
        """Give the project's bind sources their former paths, by which the leader finds them."""
        mounts = child(section, "volumes")
        if not isinstance(mounts, SequenceNode):
            return mounts
        items = []
        for mount in mounts:
            source, target = _source_and_target(mount)
            if path := self._inputs.binds.get(f"{source}:{target}"):
                items.append(_with_source(mount, source, path))
            elif is_active and source.startswith((".", "~")):
                self._refuse_path(mount.place, "volumes", source)
            elif is_active or not variables_in(mount) & self._unknown:
                items.append(mount)
        return replace(mounts, items=tuple(items))


def _all_mounts(tree: Value) -> Iterator[Value]:
    for key in _WORKLOADS:
        for _, workload in _entries(child(tree, key)):
            containers = [workload, *_items(child(workload, "pre_start"))]
            for members in ("containers", "init_containers"):
                containers += (x for _, x in _entries(child(child(workload, EXTENSION), members)))
            for container in containers:
                yield from _items(child(container, "volumes"))


def _source_and_target(mount: Value) -> tuple[str, str]:
    if isinstance(mount, Scalar):
        source, _, rest = mount.text.partition(":")
        return source, rest.partition(":")[0]
    return child_text(mount, "source"), child_text(mount, "target")


def _with_source(mount: Value, source: str, path: str) -> Value:
    if isinstance(mount, Scalar):
        return replace(mount, text=path + mount.text.removeprefix(source))
    return _with(mount, {"source": _text(mount, path)})


def _entries(node: Value | None) -> list[tuple[str, Value]]:
    if not isinstance(node, MappingNode):
        return []
    return [(key, entry.value) for key, entry in node.entries.items()]


def _items(node: Value | None) -> list[Value]:
    """Return the items of a list. Any other value counts as a list of one."""
    if isinstance(node, SequenceNode):
        return list(node)
    return [] if node is None or is_null_node(node) else [node]


def _text(parent: Value, text: str) -> Scalar:
    return Scalar(parent.place, str(text), plain=False)


def _with(node: Value, changes: Mapping[str, Value | None]) -> Value:
    """Return a mapping with other values for some keys. None removes a key."""
    if not isinstance(node, MappingNode):
        return node
    entries = dict(node.entries)
    for key, value in changes.items():
        if value is None:
            entries.pop(key, None)
        else:
            entries[key] = Entry(entries[key].key_position if key in entries else node.place, value)
    return replace(node, entries=entries)


def _with_children(node: Value, key: str, changes: Mapping[str, Value | None]) -> Value:
    inner = child(node, key)
    return node if inner is None else _with(node, {key: _with(inner, changes)})
