"""Computes the routes and settings that one node's ingress router is assigned."""

from collections.abc import Iterator
from typing import Final

from swarmpy.core.model.node import is_closed_for_reboot, is_drained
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
        yield ("routes", route.id), route_for_node(view, route, node)
    proxies = cluster_settings(view).trusted_proxies
    drains = is_drained(node) or (is_closed_for_reboot(node) and len(view.nodes) > 1)
    if routes and (proxies or drains):
        settings = IngressSettings(id=SETTINGS_ID, trusted_proxies=proxies, is_drained=drains)
        yield ("ingress_settings", SETTINGS_ID), settings
