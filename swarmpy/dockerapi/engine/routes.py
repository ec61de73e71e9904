"""The routes outside the swarm's own. What is not merged is passed to the engine."""

from starlette.routing import Route

from swarmpy.dockerapi.engine import attaching, containers, events, networks, system
from swarmpy.dockerapi.engine.proxy import pass_through

METHODS = ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH"]

ROUTES = [
    Route("/_ping", system.ping),
    Route("/version", system.version),
    Route("/info", system.info),
    Route("/system/df", system.disk_usage),
    Route("/events", events.events),
    Route("/networks", networks.list_all),
    Route("/networks/create", networks.create, methods=["POST"]),
    Route("/networks/{name:path}", networks.inspect),
    Route("/networks/{name:path}", networks.remove, methods=["DELETE"]),
    Route("/networks/{name:path}/connect", attaching.connect, methods=["POST"]),
    Route("/networks/{name:path}/disconnect", attaching.disconnect, methods=["POST"]),
    Route("/containers/create", attaching.create, methods=["POST"]),
    Route("/containers/{name:path}/start", attaching.start, methods=["POST"]),
    Route("/containers/{name:path}/restart", attaching.start, methods=["POST"]),
    Route("/containers/json", containers.list_all),
    Route("/containers/{name:path}/json", containers.inspect),
    Route("/{path:path}", pass_through, methods=METHODS),
]
