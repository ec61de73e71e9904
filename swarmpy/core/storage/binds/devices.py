"""Restricts the workloads of a stack to the nodes that have their devices."""

from collections.abc import Iterable, Iterator

from swarmpy.core.container.devices import parse_device
from swarmpy.core.findings.catalogue.binds import DEVICE_FOUND, DEVICE_MISSING
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.task import is_running
from swarmpy.core.storage.binds.resolve import is_global
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.binds.state import BindState
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, ServiceSpec, StackSpec


def with_devices(spec: StackSpec) -> Iterator[tuple[str, ServiceSpec, ContainerSpec]]:
    """Yield each container that has devices, after the name and the spec of its workload."""
    for name, workload in workloads_of(spec).items():
        yield from ((name, workload, one) for one in all_containers(workload.task) if one.devices)


def device_paths(container: ContainerSpec) -> list[str]:
    return sorted({parse_device(text).path for text in container.devices})


def locate_devices(spec: StackSpec, state: BindState, tasks: Iterable[Task]) -> list[Finding]:
    """Set the `device_node_ids` in a spec, and return where the devices are."""
    findings = []
    running = [task for task in tasks if task.service_name in state.deployed and is_running(task)]
    for name, workload, container in with_devices(spec):
        paths, eligible = device_paths(container), state.eligible(workload)
        lacking = eligible & set[str]().union(*map(state.lacking, paths))
        having, possible = eligible.intersection(*map(state.holders, paths)), eligible - lacking
        old = state.deployed_container(name, container.name)
        node_ids = set(old.device_node_ids if old.devices == container.devices else ())
        in_use = {task.node_id for task in running if task.service_name == name}
        # A change of the nodes would restart the tasks.
        is_settled = in_use and in_use <= possible and not state.restarts_anyway(name, container)
        if is_global(workload):
            node_ids = set()
        elif possible and not is_settled:
            # A node that does not respond now may still have them.
            found = having | (node_ids & possible) or possible
            node_ids = set() if found == eligible else found
        container.device_node_ids[:] = sorted(node_ids)
        subject, allowed = " and ".join(paths), eligible & node_ids or eligible
        if node_ids and having & allowed:
            note = DEVICE_FOUND(name, nodes=state.names(allowed - lacking), devices=subject)
            findings.append(demoted(note, unless=node_ids != set(old.device_node_ids)))
        if lacking and (allowed & lacking or not having):
            findings.append(DEVICE_MISSING(name, devices=subject, nodes=state.names(lacking)))
    return findings
