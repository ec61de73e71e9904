"""Converts one Compose service to a ServiceSpec."""

from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.compose.networks import read_attachments
from swarmpy.manifest.compose.service.container import Declarations, read_container
from swarmpy.manifest.compose.service.container_names import read_container_name
from swarmpy.manifest.compose.service.cron import (
    cron_section,
    make_job,
    read_cron_job,
    warn_of_scheduler_zone,
)
from swarmpy.manifest.compose.service.dependencies import read_dependencies
from swarmpy.manifest.compose.service.deploy import read_deploy, read_limits, read_platform
from swarmpy.manifest.compose.service.extension import read_extension
from swarmpy.manifest.compose.service.hooks import read_hooks, read_pre_start
from swarmpy.manifest.compose.service.ports import read_ports
from swarmpy.manifest.reader import EXTENSION, Reader
from swarmpy.pb.specs_pb2 import (
    ContainerSpec,
    CronJobSpec,
    ServiceSpec,
    TaskSpec,
)

REFUSED = {
    "credential_spec": "remove it: it is for Windows",
    "models": "run the model as a service, and pass its address in environment",
    "provider": "create the resource with the provider's own tool, and declare it as external",
}
IGNORED = {
    "mac_address": "a task's MAC address is derived from its IP address",
}
HARMLESS = {
    "attach": "use swarmpy service logs to see the output",
    "cpu_count": "it is for Windows",
    "cpu_percent": "it is for Windows",
    "develop": "it is for `docker compose watch`",
    "expose": "containers on the same network can reach each other on every port",
    "isolation": "it is for Windows",
}


def read_service(
    name: str, service: Reader, declarations: Declarations, context: Context
) -> tuple[ServiceSpec, CronJobSpec | None]:
    """Return the service, and its cron job if it has a schedule."""

    def container(key: str, section: Reader) -> ContainerSpec:
        if section is not service and (extension := section.section(EXTENSION)):
            # `read_container` reads these.
            for known in ("data", "environment_from", "pushed_image"):
                extension.value(known)
            extension.done()
        return read_container(key, section, declarations, context)

    first_build = len(context.builds)
    spec = ServiceSpec(
        name=context.stored_name(name),
        container_name=read_container_name(service),
        task=TaskSpec(
            containers=[container(name, service)],
            networks=read_attachments(service, declarations.networks, context),
        ),
        endpoint=read_ports(service, context),
        depends_on=read_dependencies(service, declarations.active_services, context),
    )
    if service.text("network_mode") == "none":
        spec.task.containers[0].host.no_network = True
    read_hooks(service, spec.task.containers[0])
    read_pre_start(service, spec.task, container)
    read_deploy(service, spec, context.pausing)
    read_limits(service, spec.task)
    read_platform(service, spec.task.placement)
    warn_of_scheduler_zone(service, spec.task.containers[0])
    cron = cron_section(service)
    if cron:
        make_job(service, spec)
    read_extension(service, spec, declarations.services, container)
    context.workload_builds[name] = range(first_build, len(context.builds))
    for key in ("external_links", "profiles", "volumes_from"):
        service.value(key)  # read by file.py
    service.warn_ignored(IGNORED)
    service.warn_ignored(HARMLESS, harmless=True)
    service.done(REFUSED)
    return spec, read_cron_job(service, cron, spec) if cron else None
