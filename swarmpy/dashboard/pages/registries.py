"""The logins with which nodes pull images. The managers never return their passwords."""

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.dashboard.views import Field, Json, Offer, Params, View, ViewContext, permitted

REFRESH_S = 10.0
PASSWORD = Field("password", "Password or access token", "password")
LOG_IN = Offer(
    "log_in_registry",
    "Add login",
    {},
    EVERYTHING,
    confirm="Nodes use the login to pull the images of every stack.",
    submit="Log in",
    fields=[
        Field("registry", "Registry", hint="Such as ghcr.io, or docker.io/team on Docker Hub."),
        Field("username", "User name"),
        PASSWORD,
    ],
)


async def registries(ctx: ViewContext) -> Json:
    rows = []
    for row in sorted(await ctx.client.registries(), key=lambda row: row.registry):
        params = {"registry": row.registry} | (
            {"namespace": row.namespace} if row.namespace else {}
        )
        fields = [Field("username", "User name", initial=row.username), PASSWORD]
        effect = "Nodes can no longer pull its private images. Those that they have are kept."
        offers = [
            Offer("log_in_registry", "Change", params, EVERYTHING, fields=fields),
            Offer("log_out_registry", "Remove", params, EVERYTHING, confirm=effect, danger=True),
        ]
        rows.append(
            {
                "id": row.id,
                "name": f"{row.registry} in {row.namespace}" if row.namespace else row.registry,
                "username": row.username,
                "updated_at_ms": row.updated_at_ms or row.created_at_ms,
                "offers": await permitted(ctx, f"the login for {row.registry}", offers),
            }
        )
    return {"rows": rows, "offers": await permitted(ctx, "", [LOG_IN])}


async def log_in(client: Client, params: Params) -> Json:
    stored = await client.login_registry(
        params.reference("registry"),
        params.text("username"),
        params.text("password"),
        namespace=params.text("namespace", ""),
    )
    return {"message": f"Stored the login for {stored.registry}"}


async def log_out(client: Client, params: Params) -> Json:
    registry = params.reference("registry")
    await client.logout_registry(registry, namespace=params.text("namespace", ""))
    return {"message": f"Removed the login for {registry}"}


VIEWS = {"registries": View(registries, refresh_s=REFRESH_S)}
ACTIONS = {"log_in_registry": log_in, "log_out_registry": log_out}
