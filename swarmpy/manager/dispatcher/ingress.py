"""Computes the routes and settings that one node's ingress router is assigned."""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from typing import Final

from swarmpy.core.cluster.capabilities import RESTRICTED_PARTS, has_capability
from swarmpy.core.model.node import is_closed_for_reboot, is_drained
from swarmpy.core.stack.rollback.restrictions import with_restrictions
from swarmpy.manager.queries.route_policies import route_for_node
from swarmpy.manager.queries.selectors import cluster_settings, served_routes
from swarmpy.pb.http_pb2 import IngressSettings
from swarmpy.pb.objects_pb2 import Node, Route
from swarmpy.store.view import View

SETTINGS_ID: Final = "settings"


def ingress_assignments(
    node: Node, view: View
) -> Iterator[tuple[tuple[str, str], Route | IngressSettings]]:
    """Yield the routes, and the settings unless they are the defaults."""
    routes = served_routes(view)
    for route in routes:
        for one in _compatible_routes(route, node):
            yield ("routes", one.id), route_for_node(view, one, node)
    proxies = cluster_settings(view).trusted_proxies
    drains = is_drained(node) or (is_closed_for_reboot(node) and len(view.nodes) > 1)
    if routes and (proxies or drains):
        settings = IngressSettings(id=SETTINGS_ID, trusted_proxies=proxies, is_drained=drains)
        yield ("ingress_settings", SETTINGS_ID), settings


def _compatible_routes(route: Route, node: Node) -> Iterator[Route]:
    """A node of release 0.5 ignores restricted parts, so it gets each as a separate route."""
    if not route.restricted_parts or has_capability(node, RESTRICTED_PARTS):
        yield route
        return
    for index, spec in enumerate(with_restrictions(route)):
        part = deepcopy(route)
        part.ClearField("restricted_parts")
        part.spec.CopyFrom(spec)
        if index:
            part.id += f"-{index}"
        yield part
