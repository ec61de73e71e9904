"""Handles FollowStack: sets up a source, changes its settings, and runs a user's commands."""

from swarmpy.core.findings.finding import merged, sentence
from swarmpy.core.findings.policy import unsilenced
from swarmpy.core.stack.git_source import is_newest, title
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import InvalidInput, NotFound, StateConflict, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.effects.preview import is_preview
from swarmpy.manager.git.attempt import Attempt, Retries, SourceChanged, save
from swarmpy.manager.git.owner import OwnerCalls
from swarmpy.manager.git.poller import Poller, earlier_approval
from swarmpy.manager.git.settings import (
    has_settings,
    require_no_escalation,
    warn_of_new_rights,
    with_settings,
)
from swarmpy.manager.git.status import for_response
from swarmpy.pb.control_pb2 import (
    FOLLOW_ACTION_CHECK,
    FOLLOW_ACTION_DEPLOY,
    FOLLOW_ACTION_PAUSE,
    FOLLOW_ACTION_REBUILD,
    FOLLOW_ACTION_RESUME,
    FOLLOW_ACTION_STOP,
    FollowStackRequest,
    FollowStackResponse,
)
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE
from swarmpy.pb.git_pb2 import COMMIT_STATE_WAITING, GitCommit, GitSource
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.transaction import Transaction


async def follow_stack(
    ctx: ManagerContext, poller: Poller, request: FollowStackRequest
) -> FollowStackResponse:
    """Raises as `Client.follow_stack`."""
    validate_stack(StackSpec(name=request.stack))
    response = FollowStackResponse()
    try:
        await _run_action(ctx, poller, request, response)
    except SourceChanged as error:
        raise StateConflict(error.message, remedy=error.remedy) from None
    if (stored := poller.stored(request.stack)).version:
        response.source.CopyFrom(for_response(ctx.store.view, stored, ctx.now_ms))
        poller.builds.add_progress(response.source, with_log=False)
    return response


async def _run_action(
    ctx: ManagerContext, poller: Poller, request: FollowStackRequest, response: FollowStackResponse
) -> None:
    if request.action in {FOLLOW_ACTION_PAUSE, FOLLOW_ACTION_STOP}:
        if has_settings(request):
            raise InvalidInput("settings were given with pause or stop", remedy="use two commands")
        await ctx.write(lambda tx: _pause_or_stop(ctx, tx, request))
    elif request.action in {FOLLOW_ACTION_CHECK, FOLLOW_ACTION_DEPLOY, FOLLOW_ACTION_RESUME}:
        async with poller.turn(request.stack) as stored:
            names = request.spec_fields or ["url"]
            if not (stored.version or (request.HasField("spec") and "url" in names)):
                raise _not_followed(request.stack)
            source = with_settings(ctx, stored, request)
            source.paused &= request.action != FOLLOW_ACTION_RESUME
            source.generation += 1
            try:
                only_forbids_builds = request == FollowStackRequest(
                    stack=source.name, allow_build=False
                )
                if only_forbids_builds or is_preview():  # neither needs a poll, which may fail
                    await ctx.write(lambda tx: save(ctx, tx, source))
                else:
                    await _poll(ctx, poller, stored, source, request, response)
            finally:
                warn_of_new_rights(stored, poller.stored(source.name))
    elif request.action == FOLLOW_ACTION_REBUILD:
        if has_settings(request):
            raise InvalidInput("settings were given with rebuild", remedy="use two commands")
        if is_preview():  # a rebuild changes no setting
            return
        async with poller.turn(request.stack) as stored:
            await _rebuild(ctx, poller, stored, request, response)
    else:
        raise InvalidInput(f"unknown action {request.action}", remedy="upgrade the managers")


def _not_followed(name: str) -> NotFound:
    remedy = f"swarmpy stack follow {name} URL"
    return NotFound(f"stack {name!r} does not follow a repository", remedy=remedy)


def _pause_or_stop(ctx: ManagerContext, tx: Transaction, request: FollowStackRequest) -> None:
    if not (rows := tx.view.git_sources.by("name", request.stack)):
        raise _not_followed(request.stack)
    if request.action == FOLLOW_ACTION_STOP:
        if OwnerCalls(ctx, rows[0]).exceeds_caller():
            require_no_escalation(tx.view, rows[0], rows[0], request)
        tx.git_sources.delete(rows[0].id)
        return
    with tx.git_sources.edit(rows[0].id) as edited:
        edited.paused = True
        edited.ClearField("rebuild")
        for commit in (one for one in edited.commits if one.pending_build):
            commit.pending_build, commit.message = "", "its build was stopped by --pause"
        edited.generation += 1


def _inputs(source: GitSource) -> tuple[object, ...]:
    """Return what a commit's deployment depends on, besides the commit."""
    spec, secrets = source.spec, source.secrets
    files = [*spec.paths], [*spec.profiles], dict(secrets.files)
    return spec.url, spec.branch, spec.tag, spec.build, secrets.variables, files


async def _poll(
    ctx: ManagerContext,
    poller: Poller,
    stored: GitSource,
    source: GitSource,
    request: FollowStackRequest,
    response: FollowStackResponse,
) -> None:
    """Poll once for a user, and store `source`, which is `stored` with the request's changes."""
    head = await poller.head(source)
    known = source.commits[-1] if is_newest(source, head) else GitCommit()
    if request.approve and not _approves(request, known):
        raise StateConflict(
            f"cannot approve {request.approve!r}: the newest is {title(head)}",
            remedy=f"see its plan first: swarmpy stack follow {source.name} --now",
        )
    has_new_inputs = _inputs(source) != _inputs(stored)
    is_forced = request.action == FOLLOW_ACTION_DEPLOY or has_new_inputs
    if is_forced and source.paused and request.action != FOLLOW_ACTION_DEPLOY:
        raise WrongState(
            f"{source.name} is paused, and these settings would deploy the newest commit",
            remedy="add --resume",
        )
    is_setting = has_settings(request)
    is_watched = source.spec.watch_images and (known.images or not known.content_hash)
    may_have_new_variables = bool(ctx.store.view.stack_variables.by("name", source.name))
    is_up_to_date = known.deployed_at_ms and not (is_watched or may_have_new_variables)
    only_stores_settings = source.paused and is_setting
    if not is_forced and (is_up_to_date or only_stores_settings):
        await ctx.write(lambda tx: save(ctx, tx, source))
        return
    # As with stack deploy, the user reads the warnings of a new stack.
    stacks = ctx.store.view.stacks.by("name", source.name)
    is_new = not (
        stored.version or any(ctx.store.view.services.by("stack_id", x.id) for x in stacks)
    )
    approved = known if request.approve else earlier_approval(source, head)
    retries = Retries.UNCHANGED if is_forced else Retries.REJECTED
    if request.approve and known.deployed_at_ms:
        retries = Retries.EVERYTHING
    attempt = Attempt(ctx, source, head, poller.builds, retries=retries)
    needs_images = not (request.approve and known.waits_for_image)
    await attempt.run(None if is_new else approved, needs_images=needs_images)
    _add_findings(response, attempt)
    if attempt.deployment is not None:
        response.deployment.CopyFrom(attempt.deployment)
        return
    # A token can be replaced although the newest commit is invalid.
    needs_valid_commit = has_new_inputs or (is_forced and known.deployed_at_ms)
    # An administrator can allow builds only for a source that exists.
    may_not_build = attempt.error is not None and "allow_build" in attempt.error.fields
    awaits_permission = may_not_build and not stored.version
    is_stored = attempt.error is None or not needs_valid_commit or awaits_permission
    if is_stored:
        await attempt.store()
        await poller.deploy_earlier(source.name)
    if error := attempt.error:
        prefix = "the settings were stored, but " if is_stored and is_setting else ""
        error.message = f"{prefix}{title(head)} was not deployed: {error.message}"
        error.args = (error.message,)
        raise error


async def _rebuild(
    ctx: ManagerContext,
    poller: Poller,
    source: GitSource,
    request: FollowStackRequest,
    response: FollowStackResponse,
) -> None:
    """Start a rebuild, or continue the one that waits or is approved. An error stores nothing."""
    if not source.version:
        raise _not_followed(request.stack)
    known = source.rebuild
    if request.approve and not _approves(request, known):
        raise StateConflict(
            f"cannot approve {request.approve!r}: no rebuild of that commit needs an approval",
            remedy=f"see its plan first: swarmpy stack follow {source.name} --rebuild",
        )
    if not request.approve and known.state != COMMIT_STATE_WAITING:
        known = GitCommit(rebuilt_at_ms=ctx.now_ms)
    source.generation += 1
    needs_images = not (request.approve and known.waits_for_image)
    attempt = await poller.try_rebuild(
        source, known.rebuilt_at_ms, known, needs_images=needs_images
    )
    if attempt.error is not None:
        raise attempt.error
    response.rebuilt_at_ms = known.rebuilt_at_ms
    _add_findings(response, attempt)
    if attempt.deployment is None:
        await attempt.store()
    else:
        response.deployment.CopyFrom(attempt.deployment)


def _approves(request: FollowStackRequest, commit: GitCommit) -> bool:
    return len(request.approve) >= 4 and commit.id.startswith(request.approve)


def _add_findings(response: FollowStackResponse, attempt: Attempt) -> None:
    response.findings.extend(merged(unsilenced(attempt.findings, attempt.silence)))
    shown = (x for x in response.findings if x.severity > FINDING_SEVERITY_NOTE and not x.verbose)
    response.warnings.extend(map(sentence, shown))
