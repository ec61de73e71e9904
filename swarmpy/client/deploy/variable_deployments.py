"""Prepares the deployment that applies a stack's stored variables without a checkout."""

from collections.abc import Callable, Sequence

from swarmpy.client.api.stack_variables import list_variables
from swarmpy.client.deploy.deployment import Deployment
from swarmpy.client.deploy.image_lookups import add_images
from swarmpy.client.deploy.loaded_stacks import LoadedStackCalls
from swarmpy.client.deploy.preparation import prepare_deployment
from swarmpy.client.deploy.stored_inputs import labels_in_swarm
from swarmpy.core.stack.builds import BuiltImages
from swarmpy.core.stack.running_stack import RunningStack
from swarmpy.errors import StateConflict, WrongState
from swarmpy.manifest.load import LoadedStack
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import StackRevision


async def read_running_stack(client: LoadedStackCalls, stack: str) -> RunningStack:
    """Raises NotFound, PermissionDenied, and WrongState if the stack needs its checkout."""
    labels = await labels_in_swarm(client)
    stored = await client.read_stack_variables(stack)
    revisions = await client.stack_revisions(stack)
    running = await _running_revision(client, stack, revisions)
    await _reject_kept_values(client, stack, running)
    workloads = {row.spec.name: row.spec for row in (await client.services(stack=stack)).services}
    if running.spec.cron_jobs:
        jobs = await client.cron_jobs(stack=stack)
        workloads |= {one.cron_job.spec.name: one.cron_job.spec.job for one in jobs}
    return RunningStack(running, revisions[-1].number, workloads, stored, labels)


async def _reject_kept_values(client: LoadedStackCalls, stack: str, running: StackRevision) -> None:
    """Raise WrongState if a removed variable would keep its value, because a checkout had set it.

    The value that runs may be the stored one or the checkout's, and neither is known any more.
    """
    removed = (await list_variables(client, stack)).removed
    if kept := sorted(set(removed).intersection(running.inputs.local_variables)):
        raise WrongState(
            f"cannot apply the variables of {stack}: {', '.join(kept)} is no longer stored, but "
            "would keep the value that runs, because the last deployment had it from a shell or "
            "an env file",
            remedy="store it again, or deploy the whole stack with the value that it should have",
        )


async def plan_variables(
    client: LoadedStackCalls,
    running: RunningStack,
    loaded: LoadedStack,
    request: DeployStackRequest,
    *,
    fail_on: str | None,
    on_finding: Callable[[Finding], None] | None,
) -> Deployment:
    """Complete a request that has the caller's options, and plan it. Raises as a deployment."""
    request.reason = request.reason or "applied the stored variables"
    request.refuse_emptied_secrets = request.backup_first = request.rollback_on_failure = True
    request.applies_variables = True
    if running.revision.HasField("origin"):
        request.origin.CopyFrom(running.revision.origin)
        request.origin.user = ""
    deployment = await prepare_deployment(
        client, loaded, request, fail_on=fail_on, on_finding=on_finding
    )
    deployment.report(loaded.findings)
    await add_images(client, deployment, loaded, built=BuiltImages(), resolve_image="changed")
    planned = await deployment.plan()
    if planned.base_revision != running.latest_number:
        raise StateConflict(
            f"stack {loaded.spec.name!r} has just been deployed", remedy="try again"
        )
    request.check_index = planned.index  # or it could undo a deployment that comes between
    return deployment


async def _running_revision(
    client: LoadedStackCalls, stack: str, revisions: Sequence[StackRevision]
) -> StackRevision:
    """Return the newest revision that no automatic rollback has undone. Raises WrongState."""
    running = next((row for row in reversed(revisions) if not row.rollback.restored), None)
    remedy = "deploy the whole stack from its checkout, with swarmpy stack deploy"
    if await client.git_sources(stack):
        reason, remedy = "it follows Git", f"swarmpy stack follow {stack} --now"
    elif running is None:
        reason = "it has not been deployed from a Compose file"
    elif not running.spec.source:
        reason = "the text of its Compose file is not stored, as after a secret with inline content"
    elif not running.HasField("inputs"):
        reason = (
            f"revision {running.number} does not record what it took from its checkout, as after "
            "--service or a deployment with SwarmPy before 0.7"
        )
    else:
        return running
    raise WrongState(f"cannot apply the variables of {stack}: {reason}", remedy=remedy)
