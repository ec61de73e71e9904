"""Selects the tasks behind a standalone load balancer and builds the endpoints sent to nodes.

Also explains why a load balancer has no working endpoints.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from swarmpy.core.model.events import port_name, task_name
from swarmpy.core.model.labels import format_label, task_labels
from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import (
    has_node,
    is_being_stopped,
    is_live,
    is_running,
    is_serving,
    occupies_slot,
    reachable_tasks,
    should_run,
)
from swarmpy.core.network.endpoints import backends_of, member_of
from swarmpy.core.network.kubernetes_service import POD_NETWORK
from swarmpy.core.network.overlay import needs_subnet
from swarmpy.pb.dispatcher_pb2 import (
    Backend,
    BalancerOptions,
    Frontend,
    ServiceEndpoints,
    ServiceMember,
    ServiceNetwork,
    VirtualPort,
)
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Task
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_LOCAL_ONLY,
    ENDPOINT_MODE_DNS,
    BalancedPort,
    LoadBalancerSpec,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_MESH, PUBLISH_MODE_ROUTED, PortConfig


def has_labels(spec: LoadBalancerSpec, task: Task) -> bool:
    """Return whether the selector matches a task, in any state. An empty one matches none.

    A one-off task never matches. It has its service's labels only for network policies.
    """
    labels = task_labels(task)
    return (
        bool(spec.selector)
        and not is_one_off(task)
        and all(labels.get(key) == value for key, value in spec.selector.items())
    )


def receives_traffic(spec: LoadBalancerSpec, task: Task) -> bool:
    """Return whether a selected task is in a state to receive traffic."""
    return is_running(task) and should_run(task) if spec.unready else is_serving(task)


def is_published(spec: LoadBalancerSpec, task: Task) -> bool:
    """Return whether a selected task is in DNS, behind the VIP, and ready in Endpoints.

    With publishNotReadyAddresses, a pod is as soon as it has an address. A headless Service keeps
    it until it has stopped; any other drops it earlier, so that its connections can drain.
    """
    if spec.unready and _is_service(spec) and task.addresses and has_node(task) and is_live(task):
        return should_run(task) or (_is_headless(spec) and is_being_stopped(task))
    return receives_traffic(spec, task)


def dns_label_of(spec: LoadBalancerSpec, task: Task) -> str:
    """Return a pod's hostname if the load balancer is the Service of its subdomain, or ""."""
    pod = task.pod
    return pod.hostname if spec.name == f"{pod.namespace}_{pod.subdomain}" else ""


def _is_service(spec: LoadBalancerSpec) -> bool:
    """Return whether a load balancer is a Kubernetes Service. Those are on the pod network."""
    return any(attachment.network == POD_NETWORK for attachment in spec.networks)


def _is_headless(spec: LoadBalancerSpec) -> bool:
    return spec.mode == ENDPOINT_MODE_DNS and _is_service(spec)


def weight_of(spec: LoadBalancerSpec, task: Task) -> int:
    """Return a selected task's relative share of connections."""
    labels = task_labels(task)
    matching = (
        weight.weight for weight in spec.weights if labels.get(weight.label) == weight.value
    )
    return next(matching, 1)


def target_of(port: BalancedPort, task: Task) -> int:
    """Return the task port that a load balancer port maps to; 0 if no port has that name."""
    if not port.target_name:
        return port.target or port.port
    named = (entry.target for entry in task.ports if entry.name == port.target_name)
    return next(named, 0)


def balancer_endpoints(
    balancer: LoadBalancer,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    find_network: Callable[[str], Network | None],
    stack: str = "",
) -> ServiceEndpoints:
    """Return the endpoints of a load balancer, as they are sent to nodes.

    `tasks` are those that it publishes, `find_network` resolves a network reference in a spec, and
    `stack` is the name of its stack.
    """
    live = _without_successors(reachable_tasks(tasks, nodes))
    serving = [task for task in live if receives_traffic(balancer.spec, task)]
    networks = list(_networks(balancer, find_network))
    return ServiceEndpoints(
        id=balancer.id,
        name=balancer.spec.name,
        stack=stack,
        external_name=balancer.spec.external_name,
        frontends=[
            Frontend(port=config, backends=_backends(port, serving, nodes))
            for port in balancer.ports
            for config in _port_configs(port)
        ],
        networks=networks,
        members=_members(balancer.spec, live, nodes, networks),
        balancer=BalancerOptions(
            by_client=balancer.spec.affinity_s > 0,
            only_local=balancer.spec.client_address == CLIENT_ADDRESS_LOCAL_ONLY,
            unready=balancer.spec.unready,
            headless=_is_headless(balancer.spec),
            weights={
                task.id: weight_of(balancer.spec, task) for task in live if balancer.spec.weights
            },
            ports=[
                VirtualPort(
                    name=port.name,
                    protocol=port.protocol,
                    port=port.port,
                    targets={task.id: target for task in live if (target := target_of(port, task))},
                )
                for port in balancer.spec.ports
            ],
        ),
    )


def _without_successors(tasks: list[Task]) -> list[Task]:
    """Omit each task that waits for an older one with its name to stop."""
    oldest = {task.name: task for task in sorted(tasks, key=oldest_first, reverse=True)}
    return [
        task for task in tasks if not task.name or is_running(task) or oldest[task.name] is task
    ]


def _members(
    spec: LoadBalancerSpec,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    networks: Iterable[ServiceNetwork],
) -> Iterator[ServiceMember]:
    """Yield the tasks with an address. In a headless Service, hostNetwork gives the node's."""
    for task in tasks:
        node = nodes[task.node_id]
        member = member_of(task, node)
        member.dns_label = dns_label_of(spec, task)
        for network in networks if _is_headless(spec) and not task.addresses else ():
            member.addresses.add(network_id=network.network_id, address=node.status.address)
        if member.addresses:
            yield member


def _port_configs(port: BalancedPort) -> Iterator[PortConfig]:
    """Yield a load balancer port as service ports, identified by the load balancer's number.

    Any node may have a route to the port. External addresses serve it at that same number.
    """
    for published, address in (
        (port.published, ""),
        *((port.port, address) for address in port.addresses),
    ):
        yield PortConfig(
            name=port.name,
            protocol=port.protocol,
            target=port.port,
            published=published,
            mode=PUBLISH_MODE_MESH if published else PUBLISH_MODE_ROUTED,
            address=address,
        )


def _backends(
    port: BalancedPort, live: Iterable[Task], nodes: Mapping[str, Node]
) -> Iterator[Backend]:
    for task in live:
        yield from backends_of(task, port.protocol, target_of(port, task), nodes)


def _networks(
    balancer: LoadBalancer, find_network: Callable[[str], Network | None]
) -> Iterator[ServiceNetwork]:
    virtual = {vip.network_id: vip.address for vip in balancer.virtual_addresses}
    for attachment in balancer.spec.networks:
        network = find_network(attachment.network)
        if network is not None and needs_subnet(network):
            yield ServiceNetwork(
                network_id=network.id,
                virtual_address=virtual.get(network.id, ""),
                aliases=attachment.aliases,
            )


def balancer_problem(
    balancer: LoadBalancer, selected: Iterable[Task], networks: Iterable[str]
) -> str:
    """Return what is wrong, or "" if every port has an endpoint or none is expected.

    `selected` are the tasks that match the selector; `networks` are the ids of the load balancer's
    networks.
    """
    if balancer.allocation_error or balancer.spec.external_name:
        return balancer.allocation_error
    if not balancer.spec.selector:
        return "it has no selector, so it selects no tasks"
    current = [task for task in selected if occupies_slot(task)]
    labels = ", ".join(sorted(format_label(*pair) for pair in balancer.spec.selector.items()))
    if not current:
        return f"no task has the labels {labels}"
    serving = [
        task
        for task in current
        if receives_traffic(balancer.spec, task) and weight_of(balancer.spec, task)
    ]
    if not serving:
        reason = f"{task_name(current[0])} {_describe_state(balancer.spec, current[0])}"
        return f"no task with {labels} receives connections ({len(current)} selected): {reason}"
    network_ids = set(networks)
    if network_ids and not any(
        address.network_id in network_ids for task in serving for address in task.addresses
    ):
        return f"the tasks with {labels} are not attached to any of its networks"
    return next(filter(None, (_port_problem(port, serving) for port in balancer.ports)), "")


def _describe_state(spec: LoadBalancerSpec, task: Task) -> str:
    if not weight_of(spec, task):
        return "has weight 0"
    return "is running but not ready" if is_running(task) else "is not running yet"


def _port_problem(port: BalancedPort, serving: Sequence[Task]) -> str:
    """Return why a port has no endpoints, or "" if it has some."""
    targets = {task.id: target_of(port, task) for task in serving}
    if not any(targets.values()):
        return f"no selected task has a port named {port.target_name}"
    if port.published and not any(
        (bound.protocol, bound.target) == (port.protocol, targets[task.id])
        for task in serving
        for bound in task.status.ports
    ):
        target = port_name(port.protocol, max(targets.values()))
        return (
            f"published port {port_name(port.protocol, port.published)} has no endpoints: the "
            f"services of the selected tasks do not declare port {target}"
        )
    return ""
