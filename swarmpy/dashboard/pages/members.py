"""The members of the namespaces that the user administers, and their invitations."""

from collections.abc import Iterator

from swarmpy.client.client import Client
from swarmpy.core.auth.pod_security import PRIVILEGED
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.auth.users import member_permission
from swarmpy.core.model.events import format_utc_time
from swarmpy.dashboard.plans import previewed
from swarmpy.dashboard.seen import seen_member
from swarmpy.dashboard.status import Status
from swarmpy.dashboard.views import Field, Json, Offer, Params, View, ViewContext, paged, permitted
from swarmpy.errors import AlreadyExists
from swarmpy.pb.users_pb2 import (
    USER_STATE_ACTIVE,
    USER_STATE_EXPIRED,
    USER_STATE_INVITED,
    AddUserResponse,
    User,
)
from swarmpy.rpc.call_warnings import warn

REFRESH_S = 5.0
ROLES = {
    "view": "view: reads everything except secrets",
    "edit": "edit: also deploys, and opens terminals",
    "admin": "admin: also manages the members",
}
STATES = {
    USER_STATE_ACTIVE: Status("active", "ok"),
    USER_STATE_INVITED: Status("invited", "info"),
    USER_STATE_EXPIRED: Status("expired", "warn"),
}


async def administered_namespaces(ctx: ViewContext, verb: str) -> list[str]:
    """Return the namespaces on whose members the user has the permission `verb`."""
    names = sorted(row.name for row in ctx.state.stacks.values() if not row.removing)
    return [name for name in names if await ctx.permissions.allows(member_permission(verb, name))]


async def members(ctx: ViewContext) -> Json:
    def text_of(user: User) -> str:
        return " ".join((user.name, user.namespace, *user.roles))

    users = {user.account_id: user for user in await ctx.client.users()}
    page = await paged(ctx, list(users.values()), _row, text_of)
    for row in page["rows"]:
        row["offers"] = await permitted(ctx, row["name"], _offers(users[row["id"]]))
    return page


def _row(user: User) -> Json:
    return {
        "id": user.account_id,
        "name": user.name,
        "stack": user.namespace,
        "roles": list(user.roles),
        "status": STATES.get(user.state, Status("unknown", "neutral")),
        "expires_at_ms": user.credential_expires_at_ms or user.invitation_expires_at_ms,
        "added_by": user.added_by,
    }


def _offers(user: User) -> Iterator[Offer]:
    params = {"name": user.name, "namespace": user.namespace}
    unchanged = ("", f"unchanged: {', '.join(user.roles) or 'none'}")
    yield Offer(
        "change_member",
        "Change",
        params,
        member_permission("create", user.namespace, user.name),
        confirm="This sets the role and issues a new invitation, which replaces an open one. "
        "The member's credentials stay valid.",
        fields=[Field("role", "Role", "select", options=[unchanged, *ROLES.items()])],
        seen=seen_member(user),
    )
    yield Offer(
        "remove_member",
        "Remove",
        params,
        member_permission("delete", user.namespace, user.name),
        confirm=f"The member loses access to {user.namespace} at once, also in open sessions.",
        danger=True,
        seen=seen_member(user),
    )


async def new_member(ctx: ViewContext) -> Json:
    """A cluster administrator can also name a namespace that does not exist yet."""
    if await ctx.permissions.is_admin():
        permission = EVERYTHING
        place = Field("namespace", "Namespace", hint="The stack's name. It is created if needed.")
    elif names := await administered_namespaces(ctx, "create"):
        permission = member_permission("create", names[0])
        options = [(name, name) for name in names]
        place = Field("namespace", "Namespace", "select", names[0], options=options)
    else:
        return {"offers": []}
    offer = Offer(
        "add_member",
        "Add member",
        {},
        permission,
        confirm="A namespace without a pod security level gets baseline, which refuses privileged "
        "containers, bind mounts and host ports.",
        fields=[
            Field("name", "Name", hint="Lowercase letters, digits, hyphens and dots."),
            place,
            Field("role", "Role", "select", "edit", options=list(ROLES.items())),
        ],
        submit="Create invitation",
    )
    return {"offers": await permitted(ctx, "", [offer])}


async def add(client: Client, params: Params) -> Json:
    """Raises AlreadyExists, because the leader would give an existing member the new role."""
    name, namespace = params.reference("name"), params.reference("namespace")
    for user in await client.users():
        if (user.name, user.namespace) == (name, namespace):
            raise AlreadyExists(
                f"{name!r} is already a member of {namespace}, with the role "
                f"{', '.join(user.roles) or 'none'}",
                remedy="for another role or a new invitation, choose Change in that row",
            )
    return await invite(client, params)


async def invite(client: Client, params: Params) -> Json:
    name, namespace = params.reference("name"), params.reference("namespace")
    added = await client.add_user(name, namespace, role=params.text("role", ""))
    for notice in _notices(added):
        warn(notice)
    expiry = format_utc_time(added.user.invitation_expires_at_ms)
    return {
        "message": f"{name} has the role {', '.join(added.user.roles) or 'none'} in {namespace}",
        "commands": [
            [
                f"Send this command to {name} privately. It works once, until {expiry}, and is "
                "not shown again.",
                f"swarmpy user accept {added.invitation}",
            ]
        ],
    }


def _notices(added: AddUserResponse) -> Iterator[str]:
    namespace, level = added.user.namespace, added.pod_security
    if added.created_namespace:
        yield f"namespace {namespace} did not exist and was created"
    if level == PRIVILEGED:
        yield (
            f"namespace {namespace} has the pod security level {level}, so its members with edit "
            "or admin can become root on every node"
        )
    elif added.changed_pod_security:
        yield f"namespace {namespace} now has the pod security level {level}"


async def remove(client: Client, params: Params) -> Json:
    name, namespace = params.reference("name"), params.reference("namespace")
    await client.remove_user(name, namespace)
    return {"message": f"Removed {name} from {namespace}"}


VIEWS = {
    "members": View(members, refresh_s=REFRESH_S),
    "new_member": View(new_member, ("stacks",)),
}
ACTIONS = {"add_member": add, "change_member": invite, "remove_member": remove}
PLANS = {"add_member": previewed(add), "change_member": previewed(invite)}
