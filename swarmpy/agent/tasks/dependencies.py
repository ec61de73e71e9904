"""Caches the configs, secrets, networks and volumes of this node's tasks, in memory only."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from swarmpy.agent.network.overlays import Overlays
from swarmpy.core.container.images import images_of, registry_of
from swarmpy.core.container.projected_files import expand_volume, expanded, uses_templates
from swarmpy.core.container.template import values_of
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


class HeldDependencies:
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

    def missing(self, task: Task) -> list[str]:
        """Return the names of the task's dependencies that have not arrived yet."""
        absent = [
            f"{table.removesuffix('s')} {reference.name}"
            for table, reference in _references(task)
            if (reference.id or is_live(reference))
            and not reference.optional
            and not self._has(table, reference)
        ]
        names = {network.spec.name for network in self.networks.values()}
        absent += [
            f"network {one.network}"
            for one in task.spec.networks
            if one.network not in names and one.network not in self.networks
        ]
        absent += [
            f"volume {source}"
            for source, volume_id in task.volumes.items()
            if volume_id not in self.volumes
        ]
        if self.node is None and uses_templates(task):
            absent.append("node description")
        return absent

    def of(self, task: Task, bridges: Mapping[str, Bridge] | None = None) -> Dependencies:
        """Return only the dependencies of `task`. `bridges` are those of its overlay networks."""
        files = {self._row_id(*one) for one in _references(task)}
        named = {attachment.network for attachment in task.spec.networks}
        addressed = {address.network_id for address in task.addresses}
        newest = {
            newest_id(table, reference): self._row_id(table, reference)
            for table, reference in _references(task)
            if is_live(reference)
        }
        return Dependencies(
            configs={key: one for key, one in self.configs.items() if key in files},
            secrets={key: one for key, one in self.secrets.items() if key in files},
            networks={
                key: one
                for key, one in self.networks.items()
                if key in addressed or key in named or one.spec.name in named
            },
            volumes={
                source: self.volumes[volume_id]
                for source, volume_id in task.volumes.items()
                if volume_id in self.volumes
            },
            newest=newest,
            bridges=bridges or {},
            registries={
                one.registry: one
                for one in self.registries.values()
                if one.registry in {registry_of(image) for image in images_of(task.spec)}
            },
            values=values_of(task, self.node or NodeDescription(), self.address),
        )

    def _has(self, table: str, reference: FileReference) -> bool:
        row_id = self._row_id(table, reference)
        return row_id in self.configs or row_id in self.secrets

    def _row_id(self, table: str, reference: FileReference) -> str:
        if not is_live(reference):
            return reference.id
        newest = self.newest.get(newest_id(table, reference))
        return "" if newest is None else newest.row_id


async def prepare(runtime: Runtime, held: HeldDependencies, overlays: Overlays, task: Task) -> None:
    """Expand a task's environment and templates, then have the runtime prepare it.

    Raises:
        TaskRefused: the expansion fails. Errors of `OverlaySync.ensure_bridges` and
            `Runtime.prepare` propagate.
    """
    needs = held.of(task, await overlays.bring(task))
    volumes = {
        source: expand_volume(volume, task, needs.values)
        for source, volume in needs.volumes.items()
    }
    needs = replace(needs, volumes=volumes)
    await runtime.prepare(expanded(task, needs.find, needs.values), needs)


async def refresh(runtime: Runtime, held: HeldDependencies, task: Task) -> None:
    """Have the runtime update a task's live files. Raises like `prepare`."""
    needs = held.of(task)
    await runtime.refresh(expanded(task, needs.find, needs.values), needs)


def _references(task: Task) -> list[tuple[str, FileReference]]:
    """Return (table, reference) of every file that a task refers to."""
    configs = [("configs", one) for one in config_references(task.spec)]
    return configs + [("secrets", one) for one in secret_references(task.spec)]
