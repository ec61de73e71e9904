"""Caches the configs, secrets, networks and volumes of this node's tasks."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from swarmpy.agent.network.overlays import OverlaySync
from swarmpy.agent.storage.start_gate import StartGate
from swarmpy.core.container.logins import logins_of_task
from swarmpy.core.container.projected_files import expand_task, expand_volume, uses_templates
from swarmpy.core.container.templates.template import values_of
from swarmpy.core.model.file_versions import (
    config_references,
    is_live,
    newest_id,
    secret_references,
)
from swarmpy.interfaces import Bridge, Dependencies, Runtime
from swarmpy.pb.dispatcher_pb2 import NewestFile
from swarmpy.pb.objects_pb2 import (
    Config,
    Network,
    NodeDescription,
    RegistryCredential,
    Secret,
    Task,
    Volume,
)
from swarmpy.pb.types_pb2 import FileReference


class DependencyCache:
    """The task dependencies that the managers have sent to this node."""

    def __init__(self, address: str = "") -> None:
        """`address` is the node's advertised address."""
        self.configs: dict[str, Config] = {}
        self.secrets: dict[str, Secret] = {}
        self.networks: dict[str, Network] = {}
        self.volumes: dict[str, Volume] = {}
        self.newest: dict[str, NewestFile] = {}
        self.registries: dict[str, RegistryCredential] = {}
        self.address = address
        self.node: NodeDescription | None = None
        """The node description, for templates; None until the engine has responded."""

    def tables(self) -> dict[str, dict[str, Any]]:
        """Return the cached objects by the managers' table names."""
        return {
            "configs": self.configs,
            "secrets": self.secrets,
            "networks": self.networks,
            "volumes": self.volumes,
            "newest": self.newest,
            "registry_credentials": self.registries,
        }

    def missing(self, task: Task, *, live: bool = True) -> list[str]:
        """Return the names of the dependencies that have not arrived; live files only if `live`."""
        absent = [
            f"{table.removesuffix('s')} {reference.name}"
            for table, reference in _references(task)
            if (live if is_live(reference) else reference.id)
            and not reference.optional
            and not self._has(table, reference)
        ]
        names = {network.spec.name for network in self.networks.values()}
        absent += [
            f"network {attachment.network}"
            for attachment in task.spec.networks
            if attachment.network not in names and attachment.network not in self.networks
        ]
        absent += [
            f"volume {source}"
            for source, volume_id in task.volumes.items()
            if volume_id not in self.volumes
        ]
        if self.node is None and uses_templates(task):
            absent.append("node description")
        return absent

    def for_task(self, task: Task, bridges: Mapping[str, Bridge] | None = None) -> Dependencies:
        """Return only the dependencies of `task`. `bridges` are those of its overlay networks."""
        files = {self._object_id(*item) for item in _references(task)}
        named = {attachment.network for attachment in task.spec.networks}
        addressed = {address.network_id for address in task.addresses}
        newest = {
            newest_id(table, reference): self._object_id(table, reference)
            for table, reference in _references(task)
            if is_live(reference)
        }
        return Dependencies(
            configs={key: item for key, item in self.configs.items() if key in files},
            secrets={key: item for key, item in self.secrets.items() if key in files},
            networks={
                key: item
                for key, item in self.networks.items()
                if key in addressed or key in named or item.spec.name in named
            },
            volumes={
                source: self.volumes[volume_id]
                for source, volume_id in task.volumes.items()
                if volume_id in self.volumes
            },
            newest=newest,
            bridges=bridges or {},
            registries={one.id: one for one in logins_of_task(self.registries.values(), task)},
            values=values_of(task, self.node or NodeDescription(), self.address),
        )

    def _has(self, table: str, reference: FileReference) -> bool:
        object_id = self._object_id(table, reference)
        return object_id in self.configs or object_id in self.secrets

    def _object_id(self, table: str, reference: FileReference) -> str:
        if not is_live(reference):
            return reference.id
        newest = self.newest.get(newest_id(table, reference))
        return "" if newest is None else newest.row_id


async def prepare(
    runtime: Runtime, cache: DependencyCache, overlays: OverlaySync, gate: StartGate, task: Task
) -> None:
    """Expand a task's environment and templates, then have the runtime prepare it.

    Raises:
        TaskRefused: the expansion fails. Errors of `OverlaySync.ensure_bridges` and
            `Runtime.prepare` propagate.
    """
    dependencies = cache.for_task(task, await overlays.ensure_bridges(task))
    volumes = {
        source: expand_volume(volume, task, dependencies.values)
        for source, volume in dependencies.volumes.items()
    }
    dependencies = replace(
        dependencies,
        volumes=volumes,
        concurrent_task_ids=gate.concurrent_task_ids(task),
        is_wanted=gate.is_wanted,
    )
    await runtime.prepare(expand_task(task, dependencies.find, dependencies.values), dependencies)


async def refresh(runtime: Runtime, cache: DependencyCache, task: Task) -> None:
    """Have the runtime update a task's live files. Raises like `prepare`."""
    dependencies = cache.for_task(task)
    await runtime.refresh(expand_task(task, dependencies.find, dependencies.values), dependencies)


def _references(task: Task) -> list[tuple[str, FileReference]]:
    """Return (table, reference) of every file that a task refers to."""
    configs = [("configs", reference) for reference in config_references(task.spec)]
    return configs + [("secrets", reference) for reference in secret_references(task.spec)]
