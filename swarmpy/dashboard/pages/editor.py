"""The stack editor: the text to start from, the plan for an edited text, and its deployment.

The text comes from a browser, so it is loaded without access to this host's files or environment.
"""

import asyncio
import re
from collections.abc import AsyncGenerator
from functools import partial
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.deploy.stored_inputs import listed_variables, stored_values
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.policy import unsilenced
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.stack.consent import deployment_consent
from swarmpy.dashboard.pages.commits import describe_source
from swarmpy.dashboard.pages.stacks import deployable_namespaces, unused_stacks
from swarmpy.dashboard.plans import Plan, plan_of_deployment
from swarmpy.dashboard.seen import describe_service_revision, seen_stack
from swarmpy.dashboard.views import Json, Params, Stream, View, ViewContext
from swarmpy.errors import (
    AlreadyExists,
    InvalidInput,
    InvalidManifest,
    NotFound,
    StateConflict,
    WrongState,
)
from swarmpy.manifest.export.stack import dump_compose, export_stack_document
from swarmpy.manifest.load import LoadedStack, load_stack_text
from swarmpy.manifest.traefik.routers import deployed_labels
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.pb.objects_pb2 import Revision, StackRevision
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import reported_to

TEXT_MAX_BYTES = 1 << 20
INLINE_CONFIG_MAX_BYTES = 16 << 10
INDEX_MAX = 2**64 - 1


async def _load(client: Client, name: str, text: str, variables: str = "") -> LoadedStack:
    """Raises InvalidManifest, InvalidInput or PermissionDenied."""
    question = AccessQuestion(verb="create", resource="deployments", namespace=name)
    await client.check_access(question, enforce=True)  # before any work is spent on the text
    if len((text + variables).encode()) > TEXT_MAX_BYTES:
        raise InvalidInput(
            f"the file is larger than {TEXT_MAX_BYTES >> 20} MiB",
            remedy="deploy it with swarmpy stack deploy",
        )
    stacks = [row.stack for row in await client.stacks()]
    stack_ids = {stack.id for stack in stacks if stack.name == name}
    deployed = {
        kind: {family_of(row) for row in rows if row.stack_id in stack_ids}
        for kind, rows in (("configs", await client.configs()), ("secrets", await client.secrets()))
    }
    services = (await client.services()).services
    stored = await stored_values(client, name)
    labels = partial(deployed_labels, services, stacks)
    return await asyncio.to_thread(
        load_stack_text,
        text,
        name=name,
        variables=variables,
        stored=stored,
        deployed=deployed,
        elsewhere=labels,
    )


async def source(ctx: ViewContext) -> AsyncGenerator[Json]:
    """Yield the stack's own file if that alone reproduces its last deploy, or else an export.

    An export has the values of variables in place of their names, including values that have been
    replaced since or that no client may read. If the stack stores values, it is therefore sent only
    with the parameter `show_values`.
    """
    client, name = ctx.client, ctx.params.reference("name")
    stack = (await client.stack(name)).stack
    revisions = await client.stack_revisions(name)
    if not revisions:
        raise WrongState(
            f"stack {name!r} was not deployed from a Compose file",
            remedy="change its objects with swarmpy apply or kubectl",
        )
    text = stack.source
    try:
        is_complete = _matches((await _load(client, name, text)).spec, revisions[-1])
    except InvalidInput:
        is_complete = False
    sources = await client.git_sources(name)
    variables = await listed_variables(client, name)
    stores_values = bool(variables) or any(one.stored_files for one in sources)
    model = {
        "text": text,
        "seen": seen_stack(stack),
        "exported": False,
        "missing": [],
        "follows": describe_source(sources[0]) if sources else "",
        "stored": [one.name for one in variables if one.readable],
    }
    if is_complete:
        yield model
    elif stores_values and not ctx.params.flag("show_values"):
        yield {**model, "export_hidden": True}
    else:
        yield {**model, **await _export(client, revisions[-1]), "original": text}


async def new_stack(ctx: ViewContext) -> Json:
    """Return the names that a new stack can get, and whether the parameter `name` is taken."""
    taken = {row.name for row in ctx.state.stacks.values()} - {*unused_stacks(ctx.state)}
    name = ctx.params.text("name", "")
    return {
        "any_name": await ctx.may_act(EVERYTHING),
        "namespaces": await deployable_namespaces(ctx),
        "taken": name if name in taken else "",
    }


async def _reject_taken_name(client: Client, name: str) -> None:
    """A plan for a new stack must not replace a stack. A namespace without workloads is free."""
    for row in await client.stacks():
        if row.stack.name != name:
            continue
        services = (await client.stack(name)).services
        if row.stack.source or not all(service.standalone for service in services):
            raise AlreadyExists(
                f"a stack named {name!r} already exists", remedy="choose another name, or edit it"
            )


def _matches(spec: StackSpec, revision: StackRevision) -> bool:
    """Compare without the source and the content of files, which a revision does not hold."""
    specs = StackSpec(), StackSpec()
    for copy, original in zip(specs, (spec, revision.spec), strict=True):
        copy.CopyFrom(original)
        copy.ClearField("source")
        files: list[Any] = [*copy.configs, *copy.secrets]
        for file in files:
            file.ClearField("data")
            file.ClearField("entries")
    return specs[0] == specs[1]


async def _export(client: Client, revision: StackRevision) -> Json:
    """Short text configs are written inline. Other configs, and secrets, keep their content."""
    spec, kept = revision.spec, []
    for config, config_id in zip(spec.configs, revision.config_ids, strict=True):
        try:
            stored = (await client.config(config_id)).spec
        except NotFound:
            stored = None
        if stored and all(map(_is_short_text, (stored.data, *stored.entries.values()))):
            config.data = stored.data
            config.entries.update(stored.entries)
        else:
            kept.append(config.name.removeprefix(f"{spec.name}_"))
    document, missing = await asyncio.to_thread(export_stack_document, spec)
    for key in kept:
        del document["configs"][key]["content"]
        document["configs"][key]["file"] = f"./{key}"
    text = await asyncio.to_thread(dump_compose, document)
    return {"text": text, "exported": True, "missing": missing}


def _is_short_text(data: bytes) -> bool:
    return len(data) <= INLINE_CONFIG_MAX_BYTES and data.decode(errors="replace").encode() == data


async def plan(client: Client, params: Params) -> Plan:
    """Return the errors of a text, or what deploying it would change."""
    name = params.reference("name")
    if params.flag("new"):
        await _reject_taken_name(client, name)
    try:
        loaded = await _load(client, name, params.text("text"), params.text("variables", ""))
    except InvalidManifest as error:
        return Plan(errors=error.message.splitlines())
    found = list(loaded.findings)
    with reported_to(found.append):
        planned = await client.deploy_loaded(loaded, dry_run=True, on_finding=found.append)
    revisions = await client.stack_revisions(name) if planned.base_revision else []
    consent = deployment_consent(DeployStackRequest(spec=loaded.spec), revisions, planned.fail_on)
    result = plan_of_deployment(planned, unsilenced(found, loaded.spec.silence), consent)
    result.warnings += (text for text in loaded.important_warnings if text not in result.risks)
    result.params["index"] = str(planned.index)  # too large for a JavaScript number
    result.params["digests"] = dict(planned.image_digests)
    result.if_changed = "Deploying this draft would undo that change, unless you have added it."
    return result


async def deploy(client: Client, params: Params) -> Json:
    """Deploy a text with its plan's `index` and `digests`. Raises StateConflict if stale."""
    name, index = params.reference("name"), params.text("index")
    if not re.fullmatch("[1-9][0-9]{0,19}", index) or int(index) > INDEX_MAX:
        raise InvalidInput("invalid parameter 'index': expected the index of a plan")
    digests, reason = params.mapping("digests"), params.text("reason", "")
    loaded = await _load(client, name, params.text("text"), params.text("variables", ""))
    try:
        await client.deploy_loaded(
            loaded,
            reason=reason or "deployed from the dashboard",
            check_index=int(index),
            image_digests=digests,
            migration_timeout_s=0,
        )
    except StateConflict as error:
        if "index" not in error.fields:
            raise
        raise StateConflict(
            f"nothing was deployed, because {name} has changed since the plan",
            remedy=await _latest_change(client, name),
        ) from None
    return {"message": f"Deploying {name}"}


async def _latest_change(client: Client, stack: str) -> str:
    """Describe the newest revision of any service. A restart adds none to the stack."""
    revisions: list[tuple[str, Revision]] = []
    for service in (await client.services(stack=stack)).services:
        revisions += ((service.spec.name, row) for row in await client.revisions(service.id))
    if not revisions:
        return "check the new plan"
    name, newest = max(revisions, key=lambda item: item[1].created_at_ms)
    return f"most recently, {describe_service_revision(name, newest)}"


VIEWS: dict[str, View | Stream] = {
    "stack_source": Stream(source),
    "new_stack": View(new_stack, ("stacks", "services", "cron_jobs")),
}
ACTIONS = {"deploy_stack": deploy}
PLANS = {"deploy_stack": plan}
