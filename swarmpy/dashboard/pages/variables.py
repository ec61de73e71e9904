"""The variables that a stack stores, and their actions. No value is sent to the browser."""

from swarmpy.client.api.stack_variables import list_variables
from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import needed_to_deploy
from swarmpy.core.findings.consent import Consent
from swarmpy.core.model.task import is_live
from swarmpy.dashboard.pages.tasks import is_up_to_date
from swarmpy.dashboard.plans import Plan, plan_of_deployment, previewed
from swarmpy.dashboard.seen import Seen, seen_stack, seen_variables
from swarmpy.dashboard.views import Field, Json, Offer, Params, View, ViewContext, permitted
from swarmpy.errors import AlreadyExists
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.stack_variables_pb2 import StackVariable, UpdateStackVariablesResponse
from swarmpy.rpc.call_warnings import reported_to

REFRESH_S = 5.0
VALUE = Field(
    "value",
    "Value",
    "content",
    hint="It is stored exactly as entered, with any quotes and line breaks. "
    "Anyone who may read the stack's secrets can read it.",
    required=False,
)
CONFIRMATION = Field("repeated", "Type the variable's name to confirm", "repeat")
LOSS = "The stored value is deleted, and it may be the only copy of a password."
APPLY = (
    "The stack is deployed again with the stored variables and the images that run. "
    "Services whose values have changed are updated."
)


def _offers(stack: str, variable: StackVariable, seen: Seen) -> list[Offer]:
    params = {"name": stack, "variable": variable.name}
    return [
        Offer(
            "replace_variable",
            "Replace",
            params,
            needed_to_deploy(stack),
            confirm=f"{LOSS} An existing database usually keeps its old password.",
            danger=True,
            fields=[VALUE, CONFIRMATION],
            seen=seen,
        ),
        Offer(
            "remove_variable",
            "Remove",
            params,
            needed_to_deploy(stack),
            confirm=f"{LOSS} This cannot be undone.",
            danger=True,
            fields=[CONFIRMATION],
            seen=seen,
        ),
    ]


async def variables(ctx: ViewContext) -> Json:
    """List the stored variables, and the removed ones whose values still run."""
    stack = ctx.params.reference("name")
    listed = await list_variables(ctx.client, stack)
    seen = seen_variables(stack, listed)
    rows: list[Json] = [
        {
            "id": variable.name,
            "readable": variable.readable,
            "unapplied": "changed" if variable.is_unapplied else "",
            "offers": await permitted(ctx, variable.name, _offers(stack, variable, seen)),
        }
        for variable in listed.variables
    ]
    rows += ({"id": name, "unapplied": "removed", "offers": []} for name in listed.removed)
    rows.sort(key=lambda row: row["id"])
    offers = [
        Offer(
            "add_variable",
            "Add variable",
            {"name": stack},
            needed_to_deploy(stack),
            fields=[Field("variable", "Name"), VALUE],
            submit="Add",
        )
    ]
    if not await ctx.client.git_sources(stack):  # such a stack has Poll now
        offers.append(
            Offer(
                "apply_variables",
                "Apply",
                {"name": stack},
                needed_to_deploy(stack),
                confirm=APPLY,
                seen={**seen, **seen_stack(ctx.state.stack(stack))},
            )
        )
    return {"rows": rows, "offers": await permitted(ctx, "", offers)}


def _result(change: str, response: UpdateStackVariablesResponse) -> Json:
    step = "choose Poll now under Commits" if response.follows_git else "choose Apply"
    return {"message": f"{change}. To apply the change, {step}."}


async def add(client: Client, params: Params) -> Json:
    """Raises AlreadyExists, because replacing a value needs a confirmation."""
    stack = params.reference("name")
    name = params.reference("variable")
    value = params.text_content("value")
    if any(stored.name == name for stored in await client.stack_variables(stack)):
        raise AlreadyExists(
            f"stack {stack!r} already stores the variable {name}",
            remedy="choose Replace in its row",
        )
    response = await client.update_stack_variables(stack, {name: value})
    return _result(f"Stored {name}", response)


async def replace(client: Client, params: Params) -> Json:
    stack = params.reference("name")
    name = params.confirmed("variable")
    response = await client.update_stack_variables(stack, {name: params.text_content("value")})
    return _result(f"Replaced {name}", response)


async def remove(client: Client, params: Params) -> Json:
    name = params.confirmed("variable")
    response = await client.update_stack_variables(params.reference("name"), remove=[name])
    return _result(f"Removed {name}", response)


async def plan_apply(client: Client, params: Params) -> Plan:
    stack = params.reference("name")
    found: list[Finding] = []
    with reported_to(found.append):
        planned = await client.apply_stack_variables(stack, dry_run=True, on_finding=found.append)
    plan = plan_of_deployment(planned, found, Consent(stack=stack, fail_on=planned.fail_on))
    if not plan.changes:
        plan.notes.append(await _without_changes(client, stack))
    return plan


async def apply(client: Client, params: Params) -> Json:
    """Raises as `Client.apply_stack_variables`."""
    stack = params.reference("name")
    response = await client.apply_stack_variables(stack, migration_timeout_s=0)
    if all(change.action == "unchanged" for change in response.changes):
        return {"message": await _without_changes(client, stack)}
    return {"message": f"Deploying {stack}"}


async def _without_changes(client: Client, stack: str) -> str:
    """Say what runs if the services already have the values. Their tasks may not have them yet."""
    found = await client.stack(stack)
    services = {row.id: row for row in found.services}
    outdated = {
        services[task.service_id].spec.name
        for task in filter(is_live, found.tasks)
        if task.service_id in services and not is_up_to_date(services[task.service_id], task)
    }
    if outdated:
        return (
            f"Nothing is left to apply, but the update of {', '.join(sorted(outdated))} has not "
            "finished, so some tasks may still have earlier values"
        )
    return f"Stack {stack} already runs with these variables"


VIEWS = {"stack_variables": View(variables, ("stacks",), REFRESH_S)}
ACTIONS = {
    "add_variable": add,
    "replace_variable": replace,
    "remove_variable": remove,
    "apply_variables": apply,
}
PLANS = {
    "add_variable": previewed(add),
    "replace_variable": previewed(replace),
    "remove_variable": previewed(remove),
    "apply_variables": plan_apply,
}
