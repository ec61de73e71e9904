"""The overview page, and what the navigation needs to know."""

from __future__ import annotations

from swarmpy.dashboard.views import Json, View, ViewContext
from swarmpy.pb.access_pb2 import AccessQuestion

LIST_NODES = AccessQuestion(verb="list", resource="nodes")


async def access(ctx: ViewContext) -> Json:
    return {
        "admin": await ctx.permissions.is_admin(),
        "nodes": await ctx.permissions.allows(LIST_NODES),
    }


VIEWS = {"access": View(access)}
