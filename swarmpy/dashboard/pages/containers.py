"""The configuration of a service's containers: command, environment, mounts and labels."""

from collections.abc import Iterator

from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.labels import labels_of
from swarmpy.core.model.pod import all_containers
from swarmpy.dashboard.views import Json, View, ViewContext
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import MountType


async def configuration(ctx: ViewContext) -> Json:
    """The watch omits the containers for a user who may not read workloads."""
    spec = ctx.state.service(ctx.params.text("id")).spec
    return {
        "containers": [_container(item) for item in all_containers(spec.task)],
        "labels": sorted(spec.labels.items()),
        "task_labels": sorted(labels_of(spec.task).items()),
    }


def _container(container: ContainerSpec) -> Json:
    return {
        "name": container.name,
        "image": container.image,
        "entrypoint": list(container.command),
        "command": list(container.args),
        "user": container.user,
        "working_dir": container.working_dir,
        "environment": list(_environment(container)),
        "mounts": sorted(_mounts(container), key=lambda mount: mount["target"]),
    }


def _environment(container: ContainerSpec) -> Iterator[Json]:
    """A variable has a `value`, or a `source` if a config or secret supplies it."""
    for name, value in sorted(container.environment.items()):
        yield {"name": name, "value": value}
    for item in container.environment_from:
        if kind := item.WhichOneof("source"):
            file = getattr(item, kind)
            key = f", key {file.key}" if file.key else ""
            yield {"name": item.variable or f"{item.prefix}*", "source": f"{kind} {file.name}{key}"}


def _mounts(container: ContainerSpec) -> Iterator[Json]:
    for mount in container.mounts:
        yield {
            "target": mount.target,
            "type": enum_value_name(MountType.DESCRIPTOR, mount.type),
            "source": mount.source,
            "read_only": mount.read_only,
        }
    for kind, files in (("config", container.configs), ("secret", container.secrets)):
        for file in files:
            yield {"target": file.target, "type": kind, "source": file.name, "read_only": True}


VIEWS = {"service_configuration": View(configuration, ("services",))}
