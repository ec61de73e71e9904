"""The variables that a stack stores, and their actions. No value is sent to the browser."""

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import needed_to_deploy
from swarmpy.dashboard.views import Field, Json, Offer, Params, View, ViewContext, permitted
from swarmpy.errors import AlreadyExists
from swarmpy.pb.stack_variables_pb2 import StackVariable, UpdateStackVariablesResponse

REFRESH_S = 10.0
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


def _offers(stack: str, variable: StackVariable) -> list[Offer]:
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
        ),
        Offer(
            "remove_variable",
            "Remove",
            params,
            needed_to_deploy(stack),
            confirm=f"{LOSS} This cannot be undone.",
            danger=True,
            fields=[CONFIRMATION],
        ),
    ]


async def variables(ctx: ViewContext) -> Json:
    stack = ctx.params.reference("name")
    rows = [
        {
            "id": variable.name,
            "readable": variable.readable,
            "offers": await permitted(ctx, variable.name, _offers(stack, variable)),
        }
        for variable in await ctx.client.stack_variables(stack)
    ]
    offer = Offer(
        "add_variable",
        "Add variable",
        {"name": stack},
        needed_to_deploy(stack),
        fields=[Field("variable", "Name"), VALUE],
        submit="Add",
    )
    offers = [offer]
    if not await ctx.client.git_sources(stack):  # such a stack has Poll now
        offers.append(
            Offer(
                "apply_variables", "Apply", {"name": stack}, needed_to_deploy(stack), confirm=APPLY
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


async def apply(client: Client, params: Params) -> Json:
    """Raises as `Client.apply_stack_variables`."""
    stack = params.reference("name")
    response = await client.apply_stack_variables(stack, migration_timeout_s=0)
    if all(change.action == "unchanged" for change in response.changes):
        return {"message": f"{stack} already runs with these variables"}
    return {"message": f"Deploying {stack}"}


VIEWS = {"stack_variables": View(variables, refresh_s=REFRESH_S)}
ACTIONS = {
    "add_variable": add,
    "replace_variable": replace,
    "remove_variable": remove,
    "apply_variables": apply,
}
