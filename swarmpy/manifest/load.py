"""Loads Compose files into a StackSpec, and reports all of their errors at once."""

import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from copy import deepcopy
from dataclasses import dataclass, replace
from pathlib import Path

from swarmpy.core.container.images import ImageBuild, used_builds
from swarmpy.core.findings.catalogue.manifest import SOURCE_NOT_STORED
from swarmpy.core.findings.policy import unsilenced
from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.stack.running_stack import RunningStack
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.validation.stack import SOURCE_MAX_BYTES
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.manifest.characters import name_characters
from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.file import check_spec, read_stack
from swarmpy.manifest.compose.local_inputs.builds import add_build_inputs
from swarmpy.manifest.compose.local_inputs.deployed import (
    describe_inputs,
    placeholders,
    relevant_findings,
    without_local_inputs,
)
from swarmpy.manifest.compose.merge import merge, remove_merge_tags
from swarmpy.manifest.compose.project import read_project
from swarmpy.manifest.compose.project_files import delivered_files, describe_sources
from swarmpy.manifest.compose.service.build import link_bases
from swarmpy.manifest.compose.sources import Scope, Sources
from swarmpy.manifest.compose.stored_variables import (
    RecordedLookups,
    StoredVariables,
    ignored_values,
    local_variables,
    readable,
    unused_variables,
)
from swarmpy.manifest.dotenv import layered, load_dotenv
from swarmpy.manifest.interpolate import interpolate, traced, traced_variables
from swarmpy.manifest.limits import gc_paused
from swarmpy.manifest.node_paths import client_path, node_path
from swarmpy.manifest.problems import Problems, as_lines, printable
from swarmpy.manifest.reader import EXTENSION, Reader, is_null_node
from swarmpy.manifest.sops import reject_encrypted
from swarmpy.manifest.text_file import from_system
from swarmpy.manifest.traefik.routers import DeployedLabels
from swarmpy.manifest.tree import Scalar, Value, child, scalars_in
from swarmpy.pb.binds_pb2 import BindSource
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import StackInputs
from swarmpy.pb.specs_pb2 import StackSpec

_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_-]{0,62}")
NAME_VARIABLE = "COMPOSE_PROJECT_NAME"
PROFILES_VARIABLE = "COMPOSE_PROFILES"
TEXT_NAME = "compose.yaml"
VARIABLES_NAME = "variables"
"""The file names in the messages of `load_stack_text`."""


@dataclass(frozen=True, slots=True)
class LoadedStack:
    spec: StackSpec
    warnings: list[str]
    """Messages of the form `file:line:col path: message`. They do not stop a deployment."""
    builds: list[ImageBuild]
    """Images that must be built before the stack is deployed."""
    kept: Sequence[tuple[str, str]] = ()
    """From `load_stack_text`: pass this to the client as `keep_content`."""
    harmless: frozenset[str] = frozenset()
    """The `warnings` that need no action, such as the one about `version`, or are silenced."""
    bind_sources: Sequence[BindSource] = ()
    """Pass this to the client, so that missing directories are created and project files travel."""
    is_named_after_directory: bool = False
    findings: Sequence[Finding] = ()
    """The `warnings` as data, one for each place. Those that `spec.silence` lists are included."""
    rollback_on_failure: bool = True
    """False if a service has an explicit `failure_action: pause`."""
    implicit_variables: frozenset[str] = frozenset()
    """The variables that the files use, and that the caller has not supplied."""
    implicit_paths: frozenset[str] = frozenset()
    """The same for files and directories, relative to the project's directory."""
    compose_files: Sequence[Path] = ()
    env_files: Sequence[Path] = ()
    """The arguments of `load_stack`, for the origin of the deployment."""
    contexts: Sequence[str] = ()
    """The value of `x-swarmpy.context`."""
    local_findings: Sequence[Finding] = ()
    """Notes about values from the shell or `.env`, if the stack has stored variables."""
    profiles: frozenset[str] = frozenset()
    """The active profiles."""
    service_names: frozenset[str] = frozenset()
    """The keys of `services`, including those whose profiles are not active."""
    inputs: StackInputs | None = None
    """What came from this machine. A deployment records it, for `apply_stack_variables`."""
    kept_images: frozenset[str] = frozenset()
    """The images with an explicit `pull_policy: missing`, which stay with their data."""
    empty_variables: frozenset[tuple[str, str]] = frozenset()
    """The name of each variable that gives no value, with the path of the key that uses it."""

    @property
    def important_warnings(self) -> list[str]:
        """The `warnings` that are not harmless."""
        return [warning for warning in self.warnings if warning not in self.harmless]


@contextmanager
def _naming_characters(sources: Sources) -> Iterator[None]:
    """Add the invisible and look-alike characters of the project's files to its errors."""
    try:
        yield
    except InvalidManifest as error:
        message = name_characters(error.message, sources.texts)
        raise InvalidManifest(message, remedy=error.remedy, fields=error.fields) from None


def load_stack(  # noqa: PLR0913  keyword options
    paths: Sequence[Path],
    *,
    name: str | None,
    environment: Mapping[str, str],
    profiles: Collection[str] = (),
    elsewhere: DeployedLabels = tuple,
    env_files: Sequence[Path] = (),
    stored: Callable[[str], Mapping[str, str | None]] | None = None,
) -> LoadedStack:
    """Return the stack that one or more Compose files describe.

    Later files override earlier ones. Variables come from `environment`, `env_files`, `stored`,
    and without `env_files` from the `.env` next to the first file, in this order. `stored` returns
    the variables of the named stack, with None for a value that cannot be read. A stored value may
    not select a private file or variable of this machine, unless the caller supplies it too.

    `name` overrides `stack_name`. A service with profiles
    is included only if one of them is in `profiles` or, by default, in COMPOSE_PROFILES.
    `elsewhere` returns the labels of deployed services, whose Traefik middlewares a file may use.
    Env files and secrets that are encrypted with sops are decrypted with the `sops` program.

    Raises:
        InvalidManifest: with every error and its position.
        InvalidInput: there is no file, or no valid stack name.
    """
    if not paths:
        raise InvalidInput("no Compose file was given", remedy="-c FILE")
    sources = Sources(Problems())
    directory = paths[0].absolute().parent
    shell = RecordedLookups(_decoded(environment))
    with gc_paused(), _naming_characters(sources), sources.local_uses.checked():
        declared = name or _declared_name(paths, shell, env_files, sources)
        stack = declared or _directory_name(paths)
        values = stored(stack) if stored and _NAME.fullmatch(stack) else {}
        own: dict[str, str] = {}
        if readable(values) and not CHECKOUT.get():  # a commit can read only its own files
            own = _own_values(directory, shell.data, env_files, sources)
            sources.local_uses.protect(stack, directory, readable(values), own, env_files)
        supplied = sources.with_env_files(env_files, shell, traced(readable(values)))
        variables = supplied if env_files else sources.with_default_env_file(directory, supplied)
        variables = layered({NAME_VARIABLE: stack}, variables)
        tree = read_project(paths, Scope(directory, variables), sources)
        _check_name(stack)
        overrides = StoredVariables(values, supplied, Path(os.path.normpath(directory / ".env")))
        context = Context(
            stack,
            sources.scopes,
            sources.budget,
            frozenset(profiles) or _profiles(variables),
            sources.problems,
            elsewhere,
            stored=overrides,
            local_uses=sources.local_uses,
            profiles_chosen_by=traced_variables(
                None if profiles else variables.get(PROFILES_VARIABLE)
            ),
            secret_variables=sources.secret_variables,
        )
        loaded = _read(tree, sources, context, shell, paths[0])
    implicit = shell.names - {NAME_VARIABLE, *supplied}
    from_dotenv = implicit.intersection(variables) | overrides.not_overridden
    used = {path.absolute() for path in sources.paths}
    if not env_files and implicit - {PROFILES_VARIABLE}:
        used.add(directory / ".env")
    used -= {path.absolute() for path in (*paths, *env_files)}
    local_findings = local_variables(stack, readable(values), shell, from_dotenv)
    if not env_files:
        local_findings += ignored_values(stack, readable(values), shell.data, own)
    return replace(
        loaded,
        inputs=_inputs(tree, context, loaded, shell.names, variables),
        compose_files=tuple(paths),
        env_files=tuple(env_files),
        local_findings=local_findings,
        is_named_after_directory=not declared,
        implicit_variables=frozenset(implicit | overrides.not_overridden),
        implicit_paths=frozenset(
            posixpath.relpath(node_path(x), node_path(directory)) for x in used
        ),
    )


def _own_values(
    directory: Path, shell: Mapping[str, str], env_files: Sequence[Path], sources: Sources
) -> dict[str, str]:
    """Return the variables that the project would have without stored ones."""
    with suppress(InvalidManifest):  # an env file may require a stored variable
        return dict(_without_stored(directory, shell, env_files, sources))
    return {}


def _without_stored(
    directory: Path, shell: Mapping[str, str], env_files: Sequence[Path], sources: Sources
) -> Mapping[str, str]:
    """Env files may refer to stored variables, so their findings are left to a second pass."""
    first_pass = Sources(Problems())
    first_pass.env_texts = sources.env_texts
    if env_files:
        return first_pass.with_env_files(env_files, shell)
    return first_pass.with_default_env_file(directory, shell)


def stack_name(paths: Sequence[Path], environment: Mapping[str, str]) -> str:
    """Return COMPOSE_PROJECT_NAME, or else the files' `name`, or else that of their directory."""
    declared = _declared_name(paths, _decoded(environment), (), Sources(Problems()))
    return declared or _directory_name(paths)


def _decoded(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: from_system(value) for name, value in environment.items()}


def load_stack_text(
    text: str,
    *,
    name: str,
    deployed: Mapping[str, Collection[str]],
    variables: str = "",
    stored: Mapping[str, str | None] | None = None,
    elsewhere: DeployedLabels = tuple,
) -> LoadedStack:
    """Return the stack that a text from a remote user describes. Raises as `load_stack`.

    No file or environment variable of this host is read, and nothing is built. Keys that need
    that are errors. `variables` is the text of a `.env` file, which overrides the `stored` ones;
    any other variable needs a default.

    `deployed` maps "configs" and "secrets" to the names that the stack already has: these
    may name a `file` or an unset variable, and then keep their content.
    """
    _check_name(name)
    problems = Problems(is_strict=True)
    sources = Sources(problems, text)
    fixed = RecordedLookups({NAME_VARIABLE: name})
    values = traced(readable(stored or {}))
    supplied = layered(fixed, values)
    reject_encrypted(variables.encode(errors="replace"), VARIABLES_NAME)
    with _naming_characters(sources):
        load_dotenv(
            variables, VARIABLES_NAME, values, fixed, problems=problems, budget=sources.budget
        )
        tree = read_project([Path(TEXT_NAME)], Scope(Path(), supplied), sources)
        context = Context(
            name,
            sources.scopes,
            sources.budget,
            _profiles(values),
            problems,
            elsewhere,
            deployed=deployed,
            profiles_chosen_by=traced_variables(values.get(PROFILES_VARIABLE)),
            stored=StoredVariables(stored or (), supplied),
            secret_variables=sources.secret_variables,
        )
        loaded = _read(tree, sources, context, fixed)
        # Any other variable that is not set is an error, or keeps a secret's content.
        optional = frozenset(re.findall(r"\$\{(\w+):?[-+]", text.replace("$$", "")))
        implicit = optional.difference(values) | context.stored.not_overridden
        inputs = _inputs(tree, context, loaded, fixed.names, supplied)
        return replace(loaded, implicit_variables=implicit, inputs=inputs)


def load_running_stack(running: RunningStack) -> LoadedStack:
    """Return a deployed stack with the stored variables of today. Nothing is read or built.

    What its deployment took from a checkout keeps the value that runs.

    Raises:
        InvalidManifest: that is not possible, or the text is invalid with these variables.
    """
    inputs = deepcopy(running.revision.inputs)
    try:
        loaded = _read_running(running)
    except InvalidManifest as error:
        raise InvalidManifest(
            f"cannot apply the variables of {running.revision.spec.name} to its stored Compose "
            f"text:\n{error.message}",
            remedy="nothing has changed; correct the variables, or run swarmpy stack deploy in "
            "the checkout",
        ) from None
    running.copy_image_settings(loaded.spec)
    had_value = {NAME_VARIABLE, *(inputs.set_variables or inputs.local_variables)}
    has_value = had_value.union(name for name, value in running.stored.items() if value)
    inputs.set_variables[:] = sorted(has_value - {name for name, _ in loaded.empty_variables})
    # The leader describes the project's bind sources only if the request describes none.
    binds = () if inputs.binds else loaded.bind_sources
    findings = list(relevant_findings(loaded.findings))
    return replace(loaded, inputs=inputs, bind_sources=binds, findings=findings)


def _read_running(running: RunningStack) -> LoadedStack:
    previous, inputs, stored = running.revision.spec, running.revision.inputs, running.stored
    sources = Sources(Problems(), previous.source)
    fixed = RecordedLookups({NAME_VARIABLE: previous.name})
    supplied = layered(fixed, traced(stored))
    variables = layered(supplied, placeholders(inputs))
    tree = read_project([Path(TEXT_NAME)], Scope(Path(), variables), sources)
    context = Context(
        previous.name,
        sources.scopes,
        sources.budget,
        frozenset(inputs.profiles) or _profiles(stored),
        sources.problems,
        lambda: running.labels,
        deployed={
            "configs": {one.name for one in previous.configs},
            "secrets": {one.name for one in previous.secrets},
        },
        stored=StoredVariables(stored, supplied),
        secret_variables=sources.secret_variables,
    )
    tree = without_local_inputs(tree, running, context)
    sources.problems.raise_if_any()  # the placeholders would cause further errors
    return _read(tree, sources, context, fixed)


def _inputs(
    tree: Value,
    context: Context,
    loaded: LoadedStack,
    used: Collection[str],
    variables: Mapping[str, str],
) -> StackInputs:
    found = {name: variables[name] for name in set(used).intersection(variables) - {NAME_VARIABLE}}
    local = {name: value for name, value in found.items() if name not in traced_variables(value)}
    delivered = {one.path for one in loaded.bind_sources if one.name}
    inputs = describe_inputs(tree, context, local, delivered)
    # The stack's name is always listed, so that only a revision of 0.7 has an empty list.
    inputs.set_variables[:] = sorted({NAME_VARIABLE, *(x for x in found if found[x])})
    if context.profiles != _profiles({}) and not context.profiles_chosen_by:
        inputs.profiles[:] = sorted(context.profiles)
    return inputs


def _check_name(stack: str) -> None:
    if not _NAME.fullmatch(stack):
        raise InvalidInput(
            printable(f"invalid stack name {stack!r}: expected 1 to 63 letters, digits, - and _"),
            remedy="pass a name: swarmpy stack deploy -c FILE NAME",
        )


def _profiles(variables: Mapping[str, str]) -> frozenset[str]:
    """As in Compose, the profile with the empty name is active if the variable is not set."""
    return frozenset(map(str.strip, variables.get(PROFILES_VARIABLE, "").split(",")))


def _read(
    tree: Value,
    sources: Sources,
    context: Context,
    lookups: RecordedLookups,
    compose_file: Path | None = None,
) -> LoadedStack:
    problems = context.problems
    file = Reader(tree, "", problems)
    spec = read_stack(file, context)
    link_bases(spec, context)
    if problems.is_clean:
        check_spec(spec, file, context)
    problems.raise_if_any()
    if not context.inline_secrets:  # anyone who can read a stack can read its source
        source = "\n---\n".join(sources.texts.values())
        if len(source.encode()) <= SOURCE_MAX_BYTES:
            spec.source = source
        else:
            problems.warn(
                file.place,
                "top level",
                "the file's text is too large to be stored",
                SOURCE_NOT_STORED,
            )
    builds = used_builds(context.builds, spec)
    mounted = {one.source for item in workloads_of(spec).values() for one in bind_mounts(item.task)}
    binds = describe_sources(context.binds, mounted, compose_file)
    if context.local_uses.is_recording:
        context.local_uses.delivered.update(
            {client_path(x.path): delivered_files(x) for x in binds}
        )
        for build in builds:
            add_build_inputs(build, context)
    sources.paths |= context.paths | {client_path(one.path) for one in binds if one.name}
    available = set(context.stored.names).intersection(context.stored.supplied)
    used = {NAME_VARIABLE, PROFILES_VARIABLE, *lookups.names}
    problems.findings += unused_variables(spec.name, available, used)
    warnings = problems.warnings
    shown = as_lines(one for one in unsilenced(problems.findings, spec.silence) if not one.verbose)
    return LoadedStack(
        spec,
        warnings,
        builds,
        tuple(context.kept),
        frozenset(warnings).difference(shown),
        binds,
        rollback_on_failure=not context.pausing,
        findings=problems.findings,
        contexts=context.allowed_contexts,
        profiles=context.profiles,
        service_names=frozenset(context.service_names),
        kept_images=frozenset(context.kept_images),
        empty_variables=frozenset(problems.empty_variables),
    )


def _declared_name(
    paths: Sequence[Path], shell: Mapping[str, str], env_files: Sequence[Path], sources: Sources
) -> str:
    """Return the variable, or else the last top-level `name`. The stored variables depend on it."""
    variables = _without_stored(paths[0].absolute().parent, shell, env_files, sources)
    if name := variables.get(NAME_VARIABLE, ""):
        return name
    for path in paths:
        for document in sources.parse(path):
            if (value := child(document, "name")) and not is_null_node(value):
                value = interpolate(value, variables, Problems())  # errors are reported later
                name = value.text if isinstance(value, Scalar) else ""
    return name if _NAME.fullmatch(name) else _normalized(name)


def declared_contexts(
    paths: Sequence[Path], stack: str, environment: Mapping[str, str]
) -> list[str]:
    """Return `x-swarmpy.context` without loading the rest; [] if one of its variables is unset."""
    sources = Sources(Problems())
    shell = _decoded(environment) | {NAME_VARIABLE: stack}
    variables = sources.with_default_env_file(paths[0].absolute().parent, shell)
    documents = (document for path in paths for document in sources.parse(path))
    merged: Value | None = None
    for document in documents:
        if extension := child(document, EXTENSION):
            merged = remove_merge_tags(merge(merged, extension) if merged else extension)
    if (value := child(merged, "context")) is None:
        return []
    problems = Problems()
    names = scalars_in(interpolate(value, variables, problems))
    contexts = [name.text for name in names if name.text]
    return contexts if problems.is_clean and not problems.unset_variables else []


def _directory_name(paths: Sequence[Path]) -> str:
    """A pipe has no directory, and so no name."""
    return _normalized(paths[0].parent.resolve().name) if paths[0].is_file() else ""


def _normalized(name: str) -> str:
    """Make a name valid, as Compose does."""
    return re.sub("[^a-z0-9_-]", "", name.lower()).lstrip("_-")
