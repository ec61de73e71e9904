"""Builds the routing table of a Compose file whose services listen on loopback."""

from swarmpy.core.routes.table import IngressTable, ingress_table
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Route


def table_of(text: str, **ports: int) -> IngressTable:
    """`ports` has the port of each service's only task. Other services have no task."""
    spec = load_stack_text(text, name="s", deployed={}).spec
    endpoints = []
    for service in spec.services:
        one = ServiceEndpoints(id=service.name, name=service.name)
        for port in service.endpoint.ports:
            frontend = one.frontends.add(port=port)
            if number := ports.get(service.name.removeprefix("s_")):
                frontend.backends.add(task_id=service.name, host="127.0.0.1", port=number)
        endpoints.append(one)
    return ingress_table([Route(id=route.name, spec=route) for route in spec.routes], endpoints)


def routed(ingress: str, **ports: int) -> IngressTable:
    """Return the table for a service `web` with this `x-swarmpy.ingress`, beside `auth`."""
    web = f"web: {{image: i, x-swarmpy: {{ingress: {ingress}}}}}"
    return table_of(f"services:\n  {web}\n  auth: {{image: i}}\n", **ports)
