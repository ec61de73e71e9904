"""Derives the outcome of a deployed commit, a stack's drift from it, and the problems of both."""

from collections.abc import Iterable, Iterator
from copy import deepcopy
from typing import Final

from swarmpy.core.auth.resources import RESOURCES, is_built_in
from swarmpy.core.model.kubernetes.kubernetes_object import display_name, key_of
from swarmpy.core.release.history import as_shown, describe_outcome
from swarmpy.core.release.outcome import evaluate_outcome
from swarmpy.core.stack.git_source import (
    all_commits,
    approval,
    how_to_deploy,
    is_named_in,
    last_deployed,
    last_release,
    short_id,
    state_name,
    title,
)
from swarmpy.core.stack.manual_changes import undone_scales
from swarmpy.core.status.problem import Problem
from swarmpy.manager.deploy.history.stack_revisions import state_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_FAILED,
    COMMIT_STATE_HELD,
    COMMIT_STATE_IN_PROGRESS,
    COMMIT_STATE_REJECTED,
    COMMIT_STATE_SUCCEEDED,
    COMMIT_STATE_SUPERSEDED,
    COMMIT_STATE_WAITING,
    GitCommit,
    GitSource,
)
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING, HealthProblem
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    KubernetesObject,
    StackRevision,
)
from swarmpy.store.view import View

FAILURE_GRACE_MS: Final = 3 * 60_000
"""How long polls may fail, or a commit may wait, before that is a problem."""
IMAGE_GRACE_MS: Final = 30 * 60_000
"""The same for a commit that waits for an image named after it, which CI may be building."""

DATA_KINDS: Final = frozenset(
    {"Namespace", "PersistentVolume", "PersistentVolumeClaim", "CustomResourceDefinition"}
)
"""No commit deletes one of these, because deleting data needs a command that says so."""

_STATE_OF: Final = {
    REVISION_OUTCOME_IN_PROGRESS: COMMIT_STATE_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED: COMMIT_STATE_SUCCEEDED,
    REVISION_OUTCOME_FAILED: COMMIT_STATE_FAILED,
    REVISION_OUTCOME_SUPERSEDED: COMMIT_STATE_SUPERSEDED,
}


def stored_objects(view: View, keys: Iterable[str]) -> list[KubernetesObject]:
    rows = (row for key in keys for row in view.kubernetes_objects.by("key", key))
    return [row for row in rows if not row.tombstone]


def services_of(row: KubernetesObject) -> list[str]:
    return [part.name for part in row.derived if part.kind == "service"]


def with_outcomes(view: View, stored: GitSource, now_ms: int) -> GitSource:
    """Return a copy in which each deployed commit has its current outcome."""
    source = deepcopy(stored)
    revisions = {row.number: row for row in releases_of(view, source.stack_id)}
    last = last_deployed(source)
    for commit in source.commits:
        if commit.unchanged and commit.state == COMMIT_STATE_SUPERSEDED:
            continue  # the stack had been changed by hand, so it never ran
        if (revision := revisions.get(commit.revision)) is not None:
            commit.state, commit.message = _STATE_OF[revision.outcome], describe_outcome(revision)
        elif last and not last.revision and commit.deployed_at_ms == last.deployed_at_ms:
            _assess_objects(view, source, commit, now_ms)
    return source


def _assess_objects(view: View, source: GitSource, commit: GitCommit, now_ms: int) -> None:
    """Kubernetes objects have no stack revision, so judge their services as one would."""
    if commit.state not in {COMMIT_STATE_IN_PROGRESS, COMMIT_STATE_FAILED}:
        return
    state, rows = state_of(view, source.stack_id), stored_objects(view, source.objects)
    for name in (name for row in rows for name in services_of(row) if name in state.services):
        commit.spec_versions.setdefault(name, state.services[name].spec_version)
    for row in rows:
        if (
            row.waiting
            and is_built_in(row.group, row.resource)
            and RESOURCES[row.resource].is_workload
        ):
            commit.message = f"{display_name(row)}: {row.waiting}"
            return
    has_failed = commit.state == COMMIT_STATE_FAILED
    revision = StackRevision(
        created_at_ms=commit.deployed_at_ms,
        spec_versions=commit.spec_versions,
        outcome=REVISION_OUTCOME_FAILED if has_failed else REVISION_OUTCOME_IN_PROGRESS,
        outcome_message=commit.message,
    )
    found = evaluate_outcome(revision, state, now_ms)
    commit.state, commit.message = _STATE_OF[found.outcome], found.message


def _replacement(view: View, source: GitSource, commit: GitCommit) -> str:
    """Describe the manual deployment or rollback that has replaced a commit, if any."""
    for row in releases_of(view, source.stack_id)[-1:]:
        if commit.revision and row.number != commit.revision:
            return f"revision {row.number} by {row.deployed_by} replaced it"
    return ""


def cause_suffix(view: View, source: GitSource) -> str:
    commit = last_release(source)
    return (
        "" if commit is None or _replacement(view, source, commit) else f"; after {title(commit)}"
    )


def withdrawal(view: View, source: GitSource) -> str:
    """Like `drift`, without a scale or the automatic rollback of a failed commit."""
    if (commit := last_deployed(source)) and commit.state == COMMIT_STATE_FAILED:
        return _replacement(view, source, commit)
    return drift(view, source, counts_scale=False)


def drift(view: View, source: GitSource, *, counts_scale: bool = True) -> str:
    """Return how a stack differs from the commit that was deployed last, or ""."""
    if (commit := last_deployed(source)) is None:
        return ""
    if replacement := _replacement(view, source, commit):
        return replacement
    services = view.services.by("stack_id", source.stack_id)
    versions, has_scale = commit.spec_versions, False
    for row in releases_of(view, source.stack_id)[-1:] if commit.revision else ():
        versions, has_scale = row.spec_versions, any(undone_scales(row.spec, row.spec, services))
    current = {row.spec.name: row.spec_version for row in services if not row.removing}
    if names := sorted(name for name in versions if current.get(name) != versions[name]):
        return f"changed, rolled back or removed since: {', '.join(names)}"
    if len(rows := stored_objects(view, source.objects)) < len(source.objects):
        return "an object was deleted"
    autoscaled = {row.spec.name for row in services if row.spec.HasField("autoscale")}
    for one in rows:
        is_managed = one.kind in DATA_KINDS or autoscaled.intersection(services_of(one))
        if one.generation != source.objects[key_of(one)] and not is_managed:
            return f"{display_name(one)} was changed"
    return "a service was scaled" if has_scale and counts_scale else ""


def for_response(view: View, stored: GitSource, now_ms: int) -> GitSource:
    """Return a copy with outcomes and drift, and without secrets."""
    source = with_outcomes(view, stored, now_ms)
    source.ClearField("secrets")
    for commit in all_commits(source):
        commit.content_hash = commit.input_hash = b""
    source.drift = drift(view, source)
    revisions = releases_of(view, source.stack_id)
    shown = {row.number: as_shown(row, revisions).outcome for row in revisions}
    for commit in source.commits:
        has_succeeded = shown.get(commit.revision) == REVISION_OUTCOME_SUCCEEDED
        if has_succeeded and not commit.unchanged:
            commit.state = COMMIT_STATE_SUCCEEDED
    return source


def summary_of(view: View, source: GitSource) -> str:
    """Return a few words for a list of stacks."""
    words = ["Git paused" if source.paused else "Git poll failing" if source.error else ""]
    words += (f"commit {state_name(x)}" for x in source.commits[-1:] if not x.deployed_at_ms)
    if source.HasField("rebuild"):
        words.append(f"rebuild {state_name(source.rebuild)}")
    words.append("differs from Git" if drift(view, source) else "")
    return ", ".join(filter(None, words)) or "follows Git"


def add_problems(view: View, stored: GitSource, now_ms: int, problems: list[HealthProblem]) -> None:
    """Add a source's problems to those of the services, so that a commit is only one problem."""
    if stored.paused:
        return
    source = with_outcomes(view, stored, now_ms)
    newest, commit = source.commits[-1] if source.commits else GitCommit(), last_release(source)
    if commit is None or not (newest.deployed_at_ms or commit.is_earlier):
        commit = newest
    is_failed = commit.state == COMMIT_STATE_FAILED and not _replacement(view, source, commit)
    own = [x for x in problems if is_failed and (x.kind, x.namespace) == ("service", source.name)]
    for problem in own:
        problem.cause += cause_suffix(view, source)
    found = [(source.id, problem) for problem in _poll_problems(source, now_ms)]
    rows = [commit] if is_failed and not own else []
    rows += (one for one in (newest, source.rebuild) if not one.deployed_at_ms)
    for row in rows:
        key = f"{source.id}-{short_id(row)}{row.new_digest[-7:]}"  # a notification for each release
        if row.is_rebuild:
            key += f"-{row.rebuilt_at_ms}"
        found += ((key, problem) for problem in _commit_problems(source, row, now_ms))
    problems += (
        HealthProblem(
            kind="stack", id=key, name=source.name, namespace=source.name, **one._asdict()
        )
        for key, one in found
    )


def _poll_problems(source: GitSource, now_ms: int) -> Iterator[Problem]:
    if source.error and now_ms - source.failing_since_ms >= FAILURE_GRACE_MS:
        cause = f"polling fails: {source.error}"
        yield Problem(SEVERITY_WARNING, "GitPollFailing", cause, source.remedy)


def _commit_problems(source: GitSource, commit: GitCommit, now_ms: int) -> Iterator[Problem]:
    name = title(commit)
    retry = f"swarmpy stack follow {source.name} {'--rebuild' if commit.is_rebuild else '--now'}"
    if commit.state == COMMIT_STATE_HELD:
        plan = ", ".join(commit.plan) or "no changes"
        cause = f"{name} needs an approval: {'; '.join(commit.risks)}; plan: {plan}"
        remedy = f"correct it, or deploy it as it is: {how_to_deploy(source.name, commit)}"
        yield Problem(SEVERITY_WARNING, "CommitHeld", cause, remedy)
    elif commit.state == COMMIT_STATE_REJECTED:
        cause = f"{name} was not deployed: {'; '.join(commit.message.splitlines())}"
        remedy = "; ".join(
            filter(None, (commit.remedy, f"push a correction, or try again: {retry}"))
        )
        yield Problem(SEVERITY_WARNING, "CommitRejected", cause, remedy)
    elif commit.state == COMMIT_STATE_FAILED:
        command = retry if commit.is_rebuild else approval(source)
        again = f", or try again: {command}" if source.commits[-1].deployed_at_ms else ""
        remedy = f"push a correction{again}"
        yield Problem(SEVERITY_WARNING, "CommitFailed", f"{name}: {commit.message}", remedy)
    elif commit.state == COMMIT_STATE_WAITING and now_ms - commit.seen_at_ms >= (
        IMAGE_GRACE_MS
        if commit.pending_build or (commit.waits_for_image and is_named_in(commit, commit.message))
        else FAILURE_GRACE_MS
    ):
        cause = f"{name} is waiting: {commit.message}"
        yield Problem(SEVERITY_WARNING, "CommitWaiting", cause, commit.remedy)
