"""The commits of a stack that follows a Git repository, and their actions."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import needed_to_deploy
from swarmpy.core.findings.finding import sentence
from swarmpy.core.stack.git_source import followed_ref, short_id, state_name, title
from swarmpy.dashboard.pages.services import STATUS_REFRESH_S
from swarmpy.dashboard.status import Status, Tone
from swarmpy.dashboard.views import Json, Offer, Params, View, ViewContext, permitted
from swarmpy.pb.git_pb2 import COMMIT_STATE_HELD, COMMIT_STATE_SUCCEEDED, GitCommit, GitSource
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, StackRevision

TONES: dict[str, Tone] = {
    "succeeded": "ok", "failed": "bad", "rejected": "bad", "held": "warn", "waiting": "info",
    "building": "info", "in progress": "info",
}  # fmt: skip


def _outcome(commit: GitCommit) -> Status:
    name = state_name(commit)
    name = "building" if name == "waiting" and commit.pending_build else name
    reason = "; ".join(filter(None, (commit.message or "; ".join(commit.risks), commit.remedy)))
    return Status(name, TONES.get(name, "neutral"), reason)


def git_statuses(sources: Sequence[GitSource], stack: str) -> Iterator[Status]:
    """Yield why the stack does not run its repository's newest commit."""
    for source in (one for one in sources if one.name == stack):
        if source.paused:
            yield Status("Git paused", "info", "No commit is deployed until polling is resumed.")
        elif source.error:
            yield Status("Git poll failing", "warn", f"{source.error}; {source.remedy}")
        for commit in source.commits[-1:]:
            label, tone, _ = _outcome(commit)
            if tone not in {"ok", "neutral"}:
                yield Status(f"commit {label}", "info" if tone == "info" else "warn", title(commit))


def live_commit(source: GitSource, revisions: Sequence[StackRevision]) -> GitCommit | None:
    """Return the newest commit with the content of the last successful deployment or rollback."""
    good = {
        row.number: (row.spec, row.config_ids, row.secret_ids, row.image_digests)
        for row in revisions
        if row.outcome == REVISION_OUTCOME_SUCCEEDED
    }
    # Kubernetes manifests have the revision 0.
    live = {0, *(number for number, content in good.items() if content == good[max(good)])}
    succeeded = (x for x in reversed(source.commits) if x.state == COMMIT_STATE_SUCCEEDED)
    return next((one for one in succeeded if one.revision in live), None)


async def commits(ctx: ViewContext) -> Json:
    """Describe the repository that a stack follows, and list its commits, newest first."""
    name = ctx.state.stack(ctx.params.text("id")).name
    for source in await ctx.client.git_sources(name):
        live = live_commit(source, await ctx.client.stack_revisions(name))
        summary = f"Follows {followed_ref(source.spec)} of {source.spec.url}."
        label = "Resume polling" if source.paused else "Pause polling"
        params = {"name": name, "pause": not source.paused}
        offer = Offer("pause_git", label, params, needed_to_deploy(name))
        return {
            "summary": summary + (source.drift and f" It differs from Git: {source.drift}."),
            "offers": await permitted(ctx, name, [offer]),
            "commits": [
                await _row(ctx, name, x) | {"live": x == live} for x in source.commits[::-1]
            ],
        }
    return {"summary": "The stack follows no repository.", "offers": [], "commits": []}


async def _row(ctx: ViewContext, stack: str, commit: GitCommit) -> Json:
    is_held, params = commit.state == COMMIT_STATE_HELD, {"name": stack, "commit": commit.id}
    effect = f"It is deployed despite this: {'; '.join(commit.risks)}."
    offer = Offer("approve_commit", "Approve", params, needed_to_deploy(stack), effect, danger=True)
    findings = (sentence(one) for one in commit.findings if one not in commit.holds)
    return {
        "id": short_id(commit),
        "subject": commit.subject,
        "author": commit.author,
        "at_ms": commit.seen_at_ms,
        "outcome": _outcome(commit),
        "findings": [x for x in findings if x != _outcome(commit).reason],
        "output": "\n".join(commit.plan) if is_held else commit.build_log,
        "offers": await permitted(ctx, title(commit), [offer] if is_held else []),
    }


async def approve(client: Client, params: Params) -> Json:
    response = await client.follow_stack(
        params.reference("name"), approve=params.reference("commit")
    )
    commit = response.source.commits[-1]
    return {"message": f"{title(commit)}: {_outcome(commit).label}"}


async def pause(client: Client, params: Params) -> Json:
    name, is_pause = params.reference("name"), params.flag("pause")
    await client.follow_stack(name, action="pause" if is_pause else "resume")
    return {"message": f"{'Paused' if is_pause else 'Resumed'} polling for {name}"}


VIEWS = {"stack_commits": View(commits, ("stacks", "services"), STATUS_REFRESH_S, throttle_s=1)}
ACTIONS = {"approve_commit": approve, "pause_git": pause}
