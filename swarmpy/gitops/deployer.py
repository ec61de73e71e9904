"""Loads the files of a commit, and turns them into a deployment."""

import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from contextvars import copy_context
from copy import deepcopy
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from swarmpy.core.container.images import always_pulled, images_of, replace_image, stack_tasks
from swarmpy.core.findings.catalogue.manifest import UNUSED_VARIABLE
from swarmpy.core.findings.catalogue.origin import FILES_CHANGED, OVERRIDE_NOT_READ, PROJECT_CHANGED
from swarmpy.core.findings.finding import demoted, is_risk
from swarmpy.core.findings.policy import is_refused
from swarmpy.core.model.volumes import mount_sources
from swarmpy.core.stack.builds import BuiltImages, apply_lookups, disable_pinning, lookup_request
from swarmpy.core.stack.consent import foreign_removals
from swarmpy.core.stack.git_source import content_hash, short_id, title
from swarmpy.core.stack.image_choice import keepable_images, with_digests
from swarmpy.core.stack.origin import (
    describe_files,
    describe_project,
    has_other_profiles,
    recorded_profiles,
    repository_name,
)
from swarmpy.core.stack.selection import selected
from swarmpy.errors import InvalidInput, InvalidManifest, NotFound, SwarmPyError
from swarmpy.gitops.builds.inputs import resolve_builds, without_documents
from swarmpy.gitops.manifests import LeaderObjects, load_manifests, reject_kustomization
from swarmpy.kubernetes.update.resource import fetch_kinds
from swarmpy.manager.context import Executor
from swarmpy.manager.git.interface import BuildInputs, ControlCalls, LoadedCommit
from swarmpy.manifest import DEFAULT_FILES
from swarmpy.manifest.checkout import CHECKOUT, Checkout
from swarmpy.manifest.compose.sources import is_file
from swarmpy.manifest.compose.stored_variables import RecordedLookups, unused_variables
from swarmpy.manifest.dotenv import load_dotenv, merge_dotenv, unexpanded_values, variable_names
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.load import LoadedStack, load_stack
from swarmpy.manifest.problems import REMEDY, Problems
from swarmpy.manifest.text_file import from_system, name_of, system_path
from swarmpy.manifest.traefik.routers import deployed_labels
from swarmpy.pb.binds_pb2 import BindSource
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    ListCronJobsRequest,
    ListServicesRequest,
    ListStacksRequest,
    ResolveImagesResponse,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitCommit, GitSource
from swarmpy.pb.objects_pb2 import DeploymentOrigin
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.stack_variables_pb2 import ListStackVariablesRequest, ReadStackVariablesRequest
from swarmpy.rpc.call_warnings import warn

NOMINAL_DIRECTORY: Final = Path("/var/lib/swarmpy-git")


class Repositories(Protocol):
    """Reads Git repositories. Arguments and errors are those of GitBackend."""

    async def head(self, source: GitSource, managers: Collection[str] | None, /) -> GitCommit: ...

    async def earlier(
        self, source: GitSource, managers: Collection[str] | None, /
    ) -> list[GitCommit]: ...

    def checkout(
        self, source: GitSource, commit: GitCommit, managers: Collection[str] | None, /
    ) -> AbstractAsyncContextManager[tuple[Path, Mapping[Path, SwarmPyError]]]:
        """Yield a temporary directory with a commit's files, and `missing_submodules`."""


class GitDeployer:
    """Implements GitBackend."""

    variable_names = staticmethod(variable_names)
    unexpanded_values = staticmethod(unexpanded_values)
    merge_variables = staticmethod(merge_dotenv)

    def __init__(self, repositories: Repositories, executor: Executor) -> None:
        self._repositories = repositories
        self._executor = executor

    async def head(self, source: GitSource, managers: Collection[str] | None) -> GitCommit:
        return await self._repositories.head(source, managers)

    async def earlier(self, source: GitSource, managers: Collection[str] | None) -> list[GitCommit]:
        return await self._repositories.earlier(source, managers)

    async def load(
        self,
        source: GitSource,
        commit: GitCommit,
        managers: Collection[str] | None,
        calls: ControlCalls,
        built: Mapping[str, str] | None = None,
    ) -> LoadedCommit:
        async with self._repositories.checkout(source, commit, managers) as (root, missing):
            nominal_root = NOMINAL_DIRECTORY / source.name
            checkout = Checkout(root, nominal_root, missing, source.secrets.sops_key)
            confined = partial(self._confined, checkout)
            paths = await confined(partial(_prepare, source, checkout))
            readable = await _readable_values(calls, source.name)
            fixed = RecordedLookups(_commit_variables(commit))
            stored = await confined(partial(_stored_values, source, readable, fixed))
            if not await confined(partial(is_file, paths[0])):
                kinds = await fetch_kinds(LeaderObjects(calls))
                variables = stored | fixed.data
                manifests = await confined(
                    partial(load_manifests, calls, source, commit, paths[0], variables, kinds)
                )
                unused = unused_variables(source.name, stored, fixed.names | manifests.variables)
                return replace(manifests, findings=[*manifests.findings, *unused])
            stacks = (await calls.call("ListStacks", ListStacksRequest())).stacks
            services = (await calls.call("ListServices", ListServicesRequest())).services
            labels = partial(deployed_labels, services, [row.stack for row in stacks])
            loaded = await confined(
                partial(
                    load_stack, paths, name=source.name, environment=fixed.data,
                    profiles=source.spec.profiles, elsewhere=labels, stored=lambda _name: stored,
                )
            )  # fmt: skip
            is_chosen = paths == [root / system_path(path) for path in source.spec.paths]
            ignored = await confined(lambda: list(_ignored_overrides(paths, is_chosen=is_chosen)))
            unbuilt = await confined(
                partial(
                    resolve_builds, source, commit, checkout, loaded, stored.values(), built or {}
                )
            )
        if loaded.spec.resolve_image == "never":
            disable_pinning(loaded.spec)
        spec, inputs = loaded.spec, deepcopy(loaded.spec)
        for image in {image for task in stack_tasks(spec) for image in images_of(task)}:
            replace_image(inputs, image, without_documents(image))
            replace_image(spec, image, (built or {}).get(image.rpartition(":")[2], image))
        commit.content_hash, commit.input_hash = _hash(spec, loaded), _hash(inputs, loaded)
        commit.images.update({image: "" for one in spec.services for image in always_pulled(one)})
        for image in (*_placeholders(unbuilt), *(built or {}).values()):
            commit.images.pop(image, None)
        findings = [*ignored, *_without_referenced(loaded.findings, fixed.names)]
        origin = _origin(source, commit, root, paths)
        origin.profiles = recorded_profiles(loaded.profiles)
        return _ComposeCommit(
            calls, loaded, inputs, commit, findings, spec.silence[:], unbuilt, origin
        )

    async def _confined[T](self, checkout: Checkout, work: Callable[[], T]) -> T:
        context = copy_context()
        context.run(CHECKOUT.set, checkout)
        try:
            return await self._executor(partial(context.run, work))
        except InvalidInput as error:
            error.message = error.message.replace(f"{checkout.root}/", "")
            error.remedy = "" if error.remedy == REMEDY else error.remedy
            raise


def _prepare(source: GitSource, checkout: Checkout) -> list[Path]:
    """Add the stored files. Return the Compose files, or else a directory of manifests."""
    for name, data in sorted(source.secrets.files.items()):
        path = checkout.root / system_path(posixpath.normpath(name))
        try:
            if refusal := checkout.refusal(path):
                raise InvalidInput(f"the stored file {name} {refusal}", remedy="remove that link")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)
            path.chmod(0o644)  # as Git would; the checkout's parent is private
        except (FileExistsError, IsADirectoryError, NotADirectoryError) as error:
            raise InvalidInput(f"cannot add the stored file {name}: {error.strerror}") from None
    paths = [checkout.root / system_path(path) for path in source.spec.paths or ["."]]
    reject_kustomization(paths)
    found = list(filter(is_file, (paths[0] / name for name in DEFAULT_FILES)))
    if len(paths) == 1 and not is_file(paths[0]) and paths[0].is_dir():
        paths = found[:1] or (paths if source.spec.paths else [paths[0] / DEFAULT_FILES[0]])
    if len(paths) > 1 or not paths[0].is_dir():
        for path in (path for path in paths if not is_file(path)):
            remedy = "pass --path with each Compose file, or with one directory of manifests"
            raise InvalidManifest(f"{name_of(path)}: the commit has no such file", remedy=remedy)
    return paths


def _origin(
    source: GitSource, commit: GitCommit, root: Path, paths: Sequence[Path]
) -> DeploymentOrigin:
    directory = paths[0].parent
    return DeploymentOrigin(
        repository=source.spec.url,
        path=from_system("/".join(Path(os.path.relpath(directory, root)).parts)),
        commit=commit.id,
        compose_files=[from_system(os.path.relpath(path, directory)) for path in paths],
    )


def _mismatches(stack: str, old: DeploymentOrigin, new: DeploymentOrigin) -> Iterator[Finding]:
    """Compare a commit's origin with the running one. A commit has no env files to compare."""
    if repository_name(old.repository) != repository_name(new.repository) or old.path != new.path:
        yield PROJECT_CHANGED(stack, previous=describe_project(old), current=describe_project(new))
    elif old.compose_files != new.compose_files or has_other_profiles(old, new):
        yield FILES_CHANGED(stack, previous=describe_files(old), current=describe_files(new))


def _commit_variables(commit: GitCommit) -> dict[str, str]:
    return {
        "GIT_COMMIT": commit.id,
        "GIT_COMMIT_SHORT": short_id(commit),
        "GIT_COMMIT_SHORT8": commit.id[:8],
        "GIT_REF": re.sub("^refs/(heads|tags)/", "", commit.ref),
        "PWD": ".",
    }


async def _readable_values(calls: ControlCalls, stack: str) -> dict[str, str]:
    """The owner needs the right to read secrets only if the stack has such values."""
    with suppress(NotFound):
        listed = await calls.call("ListStackVariables", ListStackVariablesRequest(stack=stack))
        if any(one.readable for one in listed.variables):
            read = await calls.call("ReadStackVariables", ReadStackVariablesRequest(stack=stack))
            return dict(read.values)
    return {}


def _stored_values(
    source: GitSource, readable: Mapping[str, str], fixed: Mapping[str, str]
) -> dict[str, str]:
    """Return all stored variables. Write-only ones may refer to the others, and to `fixed`."""
    values = dict(readable)
    text, problems = source.secrets.variables, Problems(is_strict=True)
    load_dotenv(text, "--env-file", values, fixed, problems=problems, budget=ExpansionBudget())
    problems.raise_if_any()
    return values


def _without_referenced(findings: Sequence[Finding], referenced: set[str]) -> Iterator[Finding]:
    """A variable is not unused if another stored variable refers to it."""
    for one in findings:
        if one.code != UNUSED_VARIABLE.code or referenced.isdisjoint(one.objects):
            yield one


def _hash(spec: StackSpec, loaded: LoadedStack) -> bytes:
    spec = deepcopy(spec)
    spec.ClearField("source")  # it has the comments
    return content_hash(spec, *map(_hashed, loaded.bind_sources))


def _hashed(source: BindSource) -> BindSource:
    """Omit what 0.6 did not hash, so that an upgrade makes no commit look like a change."""
    copy = deepcopy(source)
    copy.create_if_new = copy.is_directory = copy.has_writer = False
    return copy


def _placeholders(unbuilt: BuildInputs | None) -> list[str]:
    return [one.image for one in unbuilt.builds] if unbuilt else []


def _ignored_overrides(paths: Sequence[Path], *, is_chosen: bool) -> Iterator[Finding]:
    """`is_chosen`: the source names its files, and not only their directory."""
    names = DEFAULT_FILES if paths[0].name in DEFAULT_FILES else [paths[0].name]
    for stem in sorted({Path(name).stem for name in names}):
        for path in (paths[0].with_name(f"{stem}.override.{end}") for end in ("yaml", "yml")):
            if path not in paths and is_file(path):
                remedy = "to use it, pass each file with --path"
                yield demoted(
                    OVERRIDE_NOT_READ(name_of(path), remedy_text=remedy), unless=not is_chosen
                )


@dataclass(frozen=True, slots=True)
class _ComposeCommit:
    """Implements LoadedCommit. A running image keeps its digest, unless the commit has one."""

    calls: ControlCalls
    loaded: LoadedStack
    inputs: StackSpec
    """The spec in which each built image is named after its build's inputs, except documents."""
    commit: GitCommit
    findings: Sequence[Finding]
    silence: Sequence[str]
    unbuilt: BuildInputs | None
    origin: DeploymentOrigin

    def service_hash(self, name: str) -> bytes | None:
        if all(one.name != name for one in self.inputs.services):
            return None
        part = selected(self.inputs, [name])
        [service] = part.services
        paths = set(mount_sources(service.task))
        mounted = (_hashed(one) for one in self.loaded.bind_sources if one.path in paths)
        return content_hash(service, *part.routes, *part.configs, *part.secrets, *mounted)

    async def _look_up_images(self) -> ResolveImagesResponse:
        spec, call = self.loaded.spec, self.calls.call
        deployed, jobs = [], []
        with suppress(NotFound):
            deployed = (await call("ListServices", ListServicesRequest(stack=spec.name))).services
            if spec.cron_jobs:
                jobs = (await call("ListCronJobs", ListCronJobsRequest(stack=spec.name))).cron_jobs
        if spec.resolve_image == "always":
            deployed, jobs = [], []
        unbuilt = _placeholders(self.unbuilt)
        request, kept = lookup_request(spec, unbuilt, deployed, [one.cron_job for one in jobs])
        found: ResolveImagesResponse = await call("ResolveImages", request)
        if spec.resolve_image == "changed":
            kept.update(
                {name: one.content_id for name, one in found.pushed.items() if name in kept}
            )
        found.digests.update(kept | {name: pin for name, pin in self.commit.images.items() if pin})
        return found

    async def missing_images(self) -> dict[str, str]:
        return dict((await self._look_up_images()).errors)

    async def deploy(self, *, dry_run: bool) -> DeployStackResponse:
        found = await self._look_up_images()
        request = DeployStackRequest(
            spec=self.loaded.spec,
            reason=title(self.commit),
            origin=self.origin,
            dry_run=dry_run,
            image_digests=found.digests,
            bind_sources=self.loaded.bind_sources,
            reads_outcome=True,
            backup_first=True,
            rollback_on_failure=self.loaded.rollback_on_failure,
            reads_findings=True,
            ignore_stored=True,
            knows_stack_variables=True,
        )
        if request.spec.resolve_image != "always":
            request.keepable_images[:] = keepable_images(found, self.commit.images)
            request.kept_images[:] = sorted(self.loaded.kept_images)
        apply_lookups(request.spec, found, BuiltImages(), mode="changed", dry_run=dry_run)
        response: DeployStackResponse = await self.calls.call("DeployStack", request)
        if dry_run and response.HasField("running"):
            mismatches = list(_mismatches(request.spec.name, response.running.origin, self.origin))
            for finding in (*mismatches, *foreign_removals(mismatches, response.changes)):
                if is_risk(finding) or is_refused(finding, response.fail_on):
                    warn(finding)
        response.image_digests.update(with_digests(found.digests, response.node_digests))
        return response
