"""Lets a stack follow a Git repository, and shows its commits with their actions."""

from collections.abc import Iterator, Sequence

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING, needed_to_deploy
from swarmpy.core.findings.finding import sentence
from swarmpy.core.stack.git_source import (
    all_commits,
    followed_ref,
    live_commit,
    short_id,
    state_name,
    title,
)
from swarmpy.dashboard.plans import Plan, previewed
from swarmpy.dashboard.seen import seen_stack
from swarmpy.dashboard.status import Status, Tone
from swarmpy.dashboard.views import Field, Json, Offer, Params, View, ViewContext, permitted
from swarmpy.errors import AlreadyExists
from swarmpy.pb.control_pb2 import FollowStackResponse
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_HELD,
    GitCommit,
    GitSecrets,
    GitSource,
)
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.rpc.call_warnings import warn

REFRESH_S = 2.0
"""No watch reports the output of a running build."""
TONES: dict[str, Tone] = {
    "succeeded": "ok", "failed": "bad", "rejected": "bad", "held": "warn", "waiting": "info",
    "queued": "info", "building": "info", "in progress": "info",
}  # fmt: skip
HTTPS_LOGIN = "Private repository over HTTPS"
SSH_LOGIN = "Private repository over SSH"
REPOSITORY_FIELDS = (
    Field("url", "Repository URL", hint="Such as https://git.example/shop.git."),
    Field("branch", "Branch", hint="Leave it empty for the default branch.", required=False),
    Field(
        "path",
        "Compose file",
        hint="Leave it empty for the one in the repository's root.",
        required=False,
    ),
    Field("token", "Access token", "password", required=False, group=HTTPS_LOGIN),
    Field("username", "User name, if the server needs one", required=False, group=HTTPS_LOGIN),
    Field("ssh_key", "Private deploy key", "content", required=False, group=SSH_LOGIN),
    Field(
        "host_keys",
        "Host keys",
        "content",
        hint="The output of ssh-keyscan. Compare it with the keys that the server publishes.",
        required=False,
        group=SSH_LOGIN,
    ),
)
FIRST_VARIABLES = Field(
    "variables",
    "Content of a .env file",
    "content",
    hint="Keep a copy: only commits can read these values, and removing the stack deletes them.",
    required=False,
    group="Variables",
)
FOLLOW_EFFECT = (
    "The newest commit is deployed now, and so is each later one. "
    "Anyone who can push to the branch deploys with your permissions."
)


def follow_offer(stack: Stack) -> Offer:
    return Offer(
        "follow_repository",
        "Follow a repository",
        {"name": stack.name},
        needed_to_deploy(stack.name),
        confirm=f"{FOLLOW_EFFECT} The repository's file replaces the one that {stack.name} runs.",
        fields=REPOSITORY_FIELDS,
        submit="Follow",
        seen=seen_stack(stack),
    )


async def new_git_stack(ctx: ViewContext) -> Json:
    offer = Offer(
        "create_git_stack",
        "New stack from Git",
        {},
        EVERYTHING,
        confirm=FOLLOW_EFFECT,
        fields=[Field("name", "Stack name"), *REPOSITORY_FIELDS, FIRST_VARIABLES],
        submit="Follow",
    )
    return {"offers": await permitted(ctx, "", [offer])}


def describe_source(source: GitSource) -> str:
    return f"{followed_ref(source.spec)} of {source.spec.url}"


def _outcome(commit: GitCommit) -> Status:
    name = state_name(commit)
    if name == "waiting" and commit.pending_build:
        name = "queued" if commit.build_queued else "building"
    reason = "; ".join(filter(None, (commit.message or "; ".join(commit.risks), commit.remedy)))
    return Status(name, TONES.get(name, "neutral"), reason)


def git_statuses(sources: Sequence[GitSource], stack: str) -> Iterator[Status]:
    """Yield why the stack does not run its repository's newest commit, or a requested rebuild."""
    for source in (one for one in sources if one.name == stack):
        if source.paused:
            yield Status("Git paused", "info", "No commit is deployed until polling is resumed.")
        elif source.error:
            yield Status("Git poll failing", "warn", f"{source.error}; {source.remedy}")
        rebuilds = [source.rebuild] if source.HasField("rebuild") else []
        for commit in (*source.commits[-1:], *rebuilds):
            noun = "rebuild" if commit.is_rebuild else "commit"
            label, tone, _ = _outcome(commit)
            if tone not in {"ok", "neutral"}:
                yield Status(f"{noun} {label}", "info" if tone == "info" else "warn", title(commit))


async def commits(ctx: ViewContext) -> Json:
    """Describe the repository that a stack follows, and list its commits, newest first."""
    name = ctx.state.stack(ctx.params.text("id")).name
    for source in await ctx.client.git_sources(name):
        live = live_commit(source, await ctx.client.stack_revisions(name))
        summary = f"Follows {describe_source(source)}."
        return {
            "summary": summary + (source.drift and f" It differs from Git: {source.drift}."),
            "offers": await permitted(ctx, name, _source_offers(source, live)),
            "commits": [
                await _row(ctx, name, x) | {"live": x == live} for x in all_commits(source)[::-1]
            ],
        }
    return {"summary": "The stack follows no repository.", "offers": [], "commits": []}


def _source_offers(source: GitSource, live: GitCommit | None) -> Iterator[Offer]:
    params = {"name": source.name}
    permission = needed_to_deploy(source.name)
    if source.paused:
        yield Offer("pause_git", "Resume polling", {**params, "pause": False}, permission)
    else:
        yield Offer("poll_git", "Poll now", params, permission)
        yield Offer("pause_git", "Pause polling", {**params, "pause": True}, permission)
    if live and source.spec.build:
        effect = f"The live commit, {short_id(live)}, is built on fresh base images and deployed."
        yield Offer("rebuild_stack", "Rebuild", params, permission, confirm=effect)


async def _row(ctx: ViewContext, stack: str, commit: GitCommit) -> Json:
    is_held = commit.state == COMMIT_STATE_HELD
    action = "rebuild_stack" if commit.is_rebuild else "approve_commit"
    params = {"name": stack, "commit": commit.id}
    effect = "It was held for the risks below, and is deployed once you accept them."
    offer = Offer(action, "Approve", params, needed_to_deploy(stack), effect, danger=True)
    findings = (sentence(one) for one in commit.findings if one not in commit.holds)
    return {
        "id": short_id(commit),
        "rebuild": commit.is_rebuild,
        "subject": commit.subject,
        "author": commit.author,
        "at_ms": commit.seen_at_ms,
        "outcome": _outcome(commit),
        "findings": [x for x in findings if x != _outcome(commit).reason],
        "output": "\n".join(commit.plan) if is_held else commit.build_log,
        "offers": await permitted(ctx, title(commit), [offer] if is_held else []),
    }


def _result(response: FollowStackResponse) -> Json:
    for warning in response.warnings:
        warn(warning)
    source = response.source
    rebuilds = (
        x for x in all_commits(source) if x.is_rebuild and x.rebuilt_at_ms == response.rebuilt_at_ms
    )
    commit = next(rebuilds, source.commits[-1])
    return {"message": f"{title(commit)}: {_outcome(commit).label}"}


async def _start_following(client: Client, params: Params, variables: str = "") -> Json:
    secrets = GitSecrets(
        token=params.text("token", "").strip() or None,
        username=params.text("username", "") or None,
        ssh_key=params.text_content("ssh_key", "").strip() or None,
        host_keys=params.text_content("host_keys", "").strip() or None,
        variables=variables or None,
    )
    path = params.text("path", "")
    response = await client.follow_stack(
        params.reference("name"),
        params.text("url"),
        secrets,
        branch=params.text("branch", ""),
        paths=[path] if path else [],
        action="deploy",
    )
    return _result(response)


async def create(client: Client, params: Params) -> Json:
    """Raises AlreadyExists, so that it replaces neither a stack nor its variables."""
    name = params.reference("name")
    await client.check_access(EVERYTHING, enforce=True)  # other users do not see all stacks
    if any(row.stack.name == name for row in await client.stacks()):
        raise AlreadyExists(
            f"a stack named {name!r} already exists",
            remedy="choose another name, or choose Follow a repository on its page",
        )
    return await _start_following(client, params, params.text_content("variables", ""))


async def follow(client: Client, params: Params) -> Json:
    name = params.reference("name")
    if sources := await client.git_sources(name):
        raise AlreadyExists(
            f"stack {name!r} already follows {describe_source(sources[0])}",
            remedy=f"change its settings with swarmpy stack follow {name}",
        )
    return await _start_following(client, params)


async def poll(client: Client, params: Params) -> Json:
    return _result(await client.follow_stack(params.reference("name")))


async def plan_approval(client: Client, params: Params) -> Plan:
    """Return the plan that the leader made when it held the parameter `commit`, if it is set."""
    commit_id = params.text("commit", "")
    for source in await client.git_sources(params.reference("name")):
        for commit in reversed(all_commits(source)):
            if commit.id == commit_id and commit.state == COMMIT_STATE_HELD:
                return Plan(risks=list(commit.risks), notes=list(commit.plan))
    return Plan()


async def approve(client: Client, params: Params) -> Json:
    response = await client.follow_stack(
        params.reference("name"), approve=params.reference("commit")
    )
    return _result(response)


async def rebuild(client: Client, params: Params) -> Json:
    """Start a rebuild, or with the parameter `commit`, approve the one that is held."""
    response = await client.follow_stack(
        params.reference("name"), action="rebuild", approve=params.text("commit", "")
    )
    return _result(response)


async def pause(client: Client, params: Params) -> Json:
    name, is_pause = params.reference("name"), params.flag("pause")
    await client.follow_stack(name, action="pause" if is_pause else "resume")
    return {"message": f"{'Paused' if is_pause else 'Resumed'} polling for {name}"}


VIEWS = {
    "stack_commits": View(commits, ("stacks", "services"), REFRESH_S, throttle_s=1),
    "new_git_stack": View(new_git_stack),
}
ACTIONS = {
    "create_git_stack": create,
    "follow_repository": follow,
    "poll_git": poll,
    "rebuild_stack": rebuild,
    "approve_commit": approve,
    "pause_git": pause,
}
PLANS = {
    "create_git_stack": previewed(create),
    "follow_repository": previewed(follow),
    "rebuild_stack": plan_approval,
    "approve_commit": plan_approval,
}
"""A poll needs none: the leader plans each commit, and holds one that has a risk."""
