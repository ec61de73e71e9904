"""Chooses the order of updates for the services that the project builds and that take requests.

Such a service starts its new task first, so that the old one serves until then. A pulled image
never does by default, because it may migrate a database or run a scheduler as it starts.
"""

from collections.abc import Mapping

from swarmpy.core.findings.catalogue.manifest import UPDATE_ORDER
from swarmpy.core.model.pod import all_containers, mount_path
from swarmpy.core.storage.model import data_of
from swarmpy.core.update.strategies import has_budgets
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.networks import HOST
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, UPDATE_ORDER_START_FIRST

_STARTS_FIRST = (
    "an update starts the new task first, because the service has a health check and no data "
    "other than files; if it must never run twice, set deploy.update_config.order: stop-first"
)


def choose_orders(
    specs: Mapping[str, ServiceSpec], sections: Mapping[str, Reader], context: Context
) -> None:
    """Set the order where the file leaves it open, and add a note for the plan."""
    for name, spec in specs.items():
        section = sections[name]
        if not _is_candidate(spec, section):
            continue
        if obstacle := _obstacle(spec, context):
            detail = f"an update stops the old task first, because {obstacle}"
        else:
            detail = _STARTS_FIRST
            spec.update.order = UPDATE_ORDER_START_FIRST
            if not (_has_order(section, "rollback_config") or has_budgets(spec.rollback)):
                spec.rollback.order = UPDATE_ORDER_START_FIRST
        section.problems.warn(section.place, section.path, detail, UPDATE_ORDER, harmless=True)


def _is_candidate(spec: ServiceSpec, section: Reader) -> bool:
    if _has_order(section, "update_config") or has_budgets(spec.update):
        return False
    takes_requests = bool(spec.endpoint.ports or spec.endpoint.loopback_ports)
    has_replicas = spec.WhichOneof("mode") in {"replicated", "global"}
    return section.has("build") and takes_requests and has_replicas


def _has_order(section: Reader, key: str) -> bool:
    deploy = section.section("deploy")
    config = deploy.section(key) if deploy else None
    return config is not None and config.has("order")


def _obstacle(spec: ServiceSpec, context: Context) -> str:
    """Return why the new task should not start beside the old one, or ""."""
    containers = list(all_containers(spec.task))
    main = containers[0]
    has_host_port = any(port.mode == PUBLISH_MODE_HOST for port in spec.endpoint.ports)
    networks = {one.network for one in spec.task.networks}
    has_devices = bool(main.devices or main.device_requests)
    obstacles = {
        "its tasks have several containers": len(containers) > 1,
        "the file gives it no health check": list(main.health_check.test) in ([], ["NONE"]),
        "it has a port on the host": has_host_port or context.stored_name(HOST) in networks,
        "it has a static address": any(one.address for one in spec.task.networks),
        "it has a device": has_devices,
        "its container has a fixed name": bool(spec.engine_names),
    }
    for reason, applies in obstacles.items():
        if applies:
            return reason
    return _data_obstacle(spec.task)


def _data_obstacle(task: TaskSpec) -> str:
    for data in data_of(task):
        path = mount_path(data.mount.target)
        if data.is_written and not data.key:
            return f"only one task can have its anonymous volume at {path}"
        if data.is_exclusive:
            return (
                f"it writes to {path}; if that holds only plain files such as uploads, mark it as "
                "files in x-swarmpy.data"
            )
    return ""
