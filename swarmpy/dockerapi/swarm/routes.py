"""The swarm routes."""

from starlette.routing import Route

ROUTES: list[Route] = []
