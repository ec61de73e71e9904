"""The list of stacks, and the page of one stack with its history."""

import asyncio
from collections import defaultdict
from contextlib import suppress

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import STACK_HISTORY_RESOURCES, needed_to_deploy
from swarmpy.core.findings.consent import Consent
from swarmpy.core.model.service import is_job, phase, rules_of
from swarmpy.core.release.history import as_shown, describe_outcome
from swarmpy.core.stack.origin import describe_origin
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.pages.commits import follow_offer, git_statuses
from swarmpy.dashboard.pages.restore_points import backup_summary, restore_notice
from swarmpy.dashboard.pages.services import STATUS_REFRESH_S, changes_between, with_statuses
from swarmpy.dashboard.plans import Plan, plan_of_deployment, previewed
from swarmpy.dashboard.seen import seen_stack
from swarmpy.dashboard.status import Status, outcome_status, replicas_of, worst_of
from swarmpy.dashboard.views import Field, Json, Offer, Params, View, ViewContext, paged, permitted
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_AUTOMATIC,
    REVISION_OUTCOME_FAILED,
    Service,
    Stack,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import reported_to

TABLES = ("stacks", "services", "tasks", "nodes")
OBJECT_TABLES = {
    "cronjobs": "cron_jobs",
    "routes": "routes",
    "volumes": "volumes",
    "networks": "networks",
}
"""Page -> table, for the stack's objects other than services."""
NAMES_MAX = 30


def unused_stacks(state: SwarmState) -> list[str]:
    """Return the names of the stacks that are only a namespace, without a file or its workloads."""
    workloads = (*state.services.values(), *state.tables["cron_jobs"].values())
    used = {row.stack_id for row in workloads if not row.standalone}
    return sorted(
        row.name
        for row in state.stacks.values()
        if not (row.removing or row.source or row.id in used)
    )


async def deployable_namespaces(ctx: ViewContext) -> list[str]:
    """Return the unused stacks to which the user may deploy a first file."""
    return [name for name in unused_stacks(ctx.state) if await ctx.may_act(*needed_to_deploy(name))]


def _row(
    ctx: ViewContext, stack: Stack, services: list[tuple[Service, Status]], sources: list[GitSource]
) -> Json:
    counts = [replicas_of(ctx.state, row) for row, _ in services if not is_job(row)]
    statuses = sorted((status for _, status in services), key=lambda item: item.tone == "neutral")
    notices = list(git_statuses(sources, stack.name))
    status = worst_of(statuses + notices, Status("no services", "neutral"))
    return {
        "id": stack.id,
        "name": stack.name,
        "status": Status("removing", "neutral") if stack.removing else status._replace(reason=""),
        "notices": notices,
        "services": len(services),
        "ready": sum(replicas.ready for replicas in counts),
        "wanted": sum(replicas.desired for replicas in counts),
        "created_at_ms": stack.created_at_ms,
    }


async def _git_sources(ctx: ViewContext) -> list[GitSource]:
    """Without a leader, the pages still show what the cache has."""
    with suppress(SwarmPyError, TimeoutError):
        return await asyncio.wait_for(ctx.client.git_sources(), STATUS_REFRESH_S)
    return []


async def stacks(ctx: ViewContext) -> Json:
    by_stack, sources = defaultdict(list), await _git_sources(ctx)
    for item in await with_statuses(ctx):
        by_stack[item[0].stack_id].append(item)
    ordered = sorted(ctx.state.stacks.values(), key=lambda row: row.name)
    return await paged(
        ctx, ordered, lambda row: _row(ctx, row, by_stack[row.id], sources), lambda row: row.name
    )


async def last_deployments(ctx: ViewContext) -> Json:
    """Return the newest revision by stack ID. Revisions are not watched, so the leader is asked."""
    deployments = {}
    for summary in await ctx.client.stacks():
        if summary.HasField("last_deployment"):
            last = summary.last_deployment
            deployments[summary.stack.id] = {
                "at_ms": last.at_ms,
                "commit": last.commit,
                "by": last.deployer,
                "failed": last.has_failed,
            }
    return {"deployments": deployments}


async def stack(ctx: ViewContext) -> Json:
    found = ctx.state.stack(ctx.params.text("id"))
    services = [item for item in await with_statuses(ctx) if item[0].stack_id == found.id]
    objects = {
        page: sorted(
            row.spec.name for row in ctx.state.tables[table].values() if row.stack_id == found.id
        )[:NAMES_MAX]
        for page, table in OBJECT_TABLES.items()
    }
    is_compose = bool(found.source) or not all(
        rules_of(row.spec).is_kubernetes for row, _ in services
    )
    may_deploy = not found.removing and await ctx.may_act(*needed_to_deploy(found.name))
    is_unused = found.name in unused_stacks(ctx.state)
    read_logs = AccessQuestion(verb="get", resource="pods/log", namespace=found.name)
    read_history = [
        AccessQuestion(verb="list", resource=resource, namespace=found.name)
        for resource in STACK_HISTORY_RESOURCES
    ]
    deletes_namespace = await ctx.may_read(
        AccessQuestion(verb="delete", resource="namespaces", name=found.name)
    )
    may_read_history = await ctx.may_read(*read_history)
    has_nothing_to_remove = found.removing or (is_unused and not deletes_namespace)
    offers = [] if has_nothing_to_remove else [_removal(found, with_namespace=deletes_namespace)]
    states = {phase(row).is_stopped for row, _ in services if is_compose and not row.removing}
    offers[:0] = (_stop_or_start(found, stop=not state) for state in sorted(states))
    sources = await _git_sources(ctx)
    follows_git = any(one.name == found.name for one in sources)
    git_offers = [] if follows_git or found.removing else [follow_offer(found)]
    list_variables = AccessQuestion(verb="get", resource="deployments", namespace=found.name)
    return {
        **_row(ctx, found, services, sources),
        "objects": objects,
        "can_deploy": may_deploy and is_compose and not is_unused,
        "can_create": may_deploy and is_unused and not follows_git,
        "can_read_logs": await ctx.permissions.allows(read_logs),
        "can_list_variables": await ctx.may_read(list_variables),
        "offers": [
            *await permitted(ctx, "", git_offers),
            *await permitted(ctx, found.name, offers),
        ],
        "has_history": is_compose and may_read_history,
        "backup": await backup_summary(ctx, found),
        "restore": await restore_notice(ctx, found),
        "follows_git": follows_git,
    }


def _stop_or_start(stack: Stack, *, stop: bool) -> Offer:
    effect = "Its services and cron jobs stop until you start them. Data is kept." if stop else ""
    return Offer(
        "stop_stack",
        "Stop" if stop else "Start",
        {"name": stack.name, "stop": stop},
        needed_to_deploy(stack.name),
        confirm=effect,
        danger=stop,
        seen=seen_stack(stack),
    )


def _removal(stack: Stack, *, with_namespace: bool) -> Offer:
    effect = (
        "Its services stop, and its configs, secrets, routes, history and variables for commits "
        "only are deleted. "
    )
    effect += (
        "What is not from its file stays. Its namespace is deleted if nothing is left in it."
        if with_namespace
        else "Its namespace stays, with the members and what they created outside the file."
    )
    return Offer(
        "remove_stack",
        "Remove",
        {"name": stack.name},
        needed_to_deploy(stack.name),
        confirm=f"{effect} This cannot be undone.",
        danger=True,
        fields=[
            Field("volumes", "Also delete the data in the volumes of its latest file", "checkbox"),
            Field("repeated", "Type the stack's name to confirm", "repeat"),
        ],
        next_page=["stacks"],
        seen=seen_stack(stack),
    )


def rollback_offer(stack: Stack, revision: int) -> Offer:
    """A `revision` of 0 stands for the last good one."""
    target = f"revision {revision}" if revision else "its last good revision"
    return Offer(
        "roll_back_stack",
        "Roll back",
        {"name": stack.name, "revision": revision},
        needed_to_deploy(stack.name),
        confirm=f"The stack returns to {target}, with its configs. "
        "Objects that were added since are removed. Databases keep their passwords.",
        danger=True,
        seen=seen_stack(stack),
    )


def _changes(ctx: ViewContext, before: StackRevision, after: StackRevision) -> list[list[str]]:
    """Revisions hold the IDs of config and secret versions, never their content."""
    specs = StackSpec(), StackSpec()
    for spec, revision in zip(specs, (before, after), strict=True):
        spec.CopyFrom(revision.spec)
        spec.ClearField("source")
    changes = changes_between(ctx.state, *specs)
    for kind, ids in (("configs", "config_ids"), ("secrets", "secret_ids")):
        old, new = (
            dict(
                zip((item.name for item in getattr(row.spec, kind)), getattr(row, ids), strict=True)
            )
            for row in (before, after)
        )
        changed = [name for name in new if old.get(name, new[name]) != new[name]]
        changes += ([f"{kind}[{name}]", "", "new content"] for name in changed)
    return changes


async def history(ctx: ViewContext) -> Json:
    """List a stack's revisions, newest first, each with its differences from the one before."""
    found = ctx.state.stack(ctx.params.text("id"))
    name = found.name
    revisions = await ctx.client.stack_revisions(name, with_records=True)
    models = []
    for before, revision in zip([None, *revisions], revisions, strict=False):
        offer = rollback_offer(found, revision.number)
        is_newest = revision is revisions[-1]
        outcome = as_shown(revision, revisions).outcome
        models.append(
            {
                "number": revision.number,
                "at_ms": revision.created_at_ms,
                "by": "SwarmPy"
                if revision.kind == REVISION_KIND_AUTOMATIC
                else revision.deployed_by,
                "origin": describe_origin(revision.origin),
                "reason": revision.reason,
                "current": is_newest and outcome != REVISION_OUTCOME_FAILED,
                "outcome": outcome_status(outcome, describe_outcome(revision)),
                "changes": before and _changes(ctx, before, revision),
                "offers": await permitted(ctx, name, [] if is_newest else [offer]),
            }
        )
        await ctx.clock.sleep(0)
    return {"revisions": models[::-1]}


async def set_stopped(client: Client, params: Params) -> Json:
    name, stops = params.reference("name"), params.flag("stop")
    await (client.stop_services if stops else client.start_services)(stack=name)
    return {"message": f"{'Stopping' if stops else 'Starting'} {name}"}


async def plan_rollback(client: Client, params: Params) -> Plan:
    name = params.reference("name")
    revision = params.number("revision") or (await client.last_good_revision(name)).number
    found: list[Finding] = []
    with reported_to(found.append):
        planned = await client.rollback_stack(name, revision, dry_run=True, on_finding=found.append)
    plan = plan_of_deployment(planned, found, Consent(stack=name))
    plan.params["revision"] = revision
    history = await client.stack_revisions(name)
    if any(x.number == revision and x.outcome == REVISION_OUTCOME_FAILED for x in history):
        plan.warnings.append(f"Revision {revision} failed when it was deployed.")
    if not plan.changes:
        plan.notes.append(f"The stack already matches revision {revision}.")
    return plan


async def roll_back(client: Client, params: Params) -> Json:
    name, revision = params.reference("name"), params.number("revision")
    if not revision:
        raise InvalidInput("invalid parameter 'revision': revisions count from 1")
    response = await client.rollback_stack(
        name, revision, reason=f"rolled back to revision {revision}", migration_timeout_s=0
    )
    message = f"Rolling back {name} to revision {revision}"
    if response.revision > response.base_revision:
        message += f". To undo that, roll back to revision {response.revision - 1}"
    return {"message": message}


async def remove(client: Client, params: Params) -> Json:
    name = params.reference("name")
    response = await client.remove_stack(name, volumes=params.flag("volumes"))
    notes = [f"Removing {name}", *response.volume_notes, *response.bind_notes]
    if response.namespace_kept:
        notes.append("its namespace stays, with all that is not from its file")
    return {"message": "; ".join(notes)}


VIEWS = {
    "stacks": View(stacks, TABLES, STATUS_REFRESH_S),
    "last_deployments": View(
        last_deployments, ("stacks", "services"), STATUS_REFRESH_S, throttle_s=2
    ),
    "stack": View(stack, (*TABLES, *OBJECT_TABLES.values()), STATUS_REFRESH_S),
    "stack_history": View(history, ("stacks", "services"), STATUS_REFRESH_S, throttle_s=1),
}
ACTIONS = {"roll_back_stack": roll_back, "remove_stack": remove, "stop_stack": set_stopped}
PLANS = {
    "roll_back_stack": plan_rollback,
    "remove_stack": previewed(remove),
    "stop_stack": previewed(set_stopped),
}
