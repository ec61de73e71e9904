"""Collects the disk usage of nodes, and has them remove unused images and containers.

Nodes list what they store, and the leader decides (core/container/cleanup.py). A node without a
leader therefore removes nothing.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from swarmpy.core.container.cleanup import (
    Workloads,
    expired_images,
    protected_images,
    prunable_containers,
    unused_images,
)
from swarmpy.core.container.images import is_digest
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.task import is_terminated
from swarmpy.core.orchestrator.kept_containers import reusable_task_ids
from swarmpy.core.storage.binds.tree import DISK_WAIT_S
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.volumes.sizes import (
    MEASURE_TIMEOUT_S,
    holder_ids,
    size_query,
    unmeasured_reason,
)
from swarmpy.manager.brokers.fan_out import FanOut
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import wait_for_either
from swarmpy.manager.dispatcher.session_registry import SessionRegistry
from swarmpy.pb.binds_pb2 import (
    PATH_STATE_MISSING,
    PATH_STATE_PRESENT,
    Delivery,
    DeliveryReport,
    NewPath,
    PathState,
)
from swarmpy.pb.dispatcher_pb2 import ManagerMessage
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.storage_pb2 import (
    DataFacts,
    FileSystemUsage,
    NodeDiskUsage,
    NodeStorage,
    PrunedNode,
    StorageReport,
    StorageRequest,
    StoredContainer,
    StoredImage,
    UsageTotal,
)
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN
from swarmpy.pb.volume_sizes_pb2 import VolumeSize

TIMEOUT_S = 13.0
"""A prune takes two rounds, which must fit into a client's deadline of 30 s."""
PATHS_TIMEOUT_S = 8.0
"""A deployment takes two rounds and a write, which must fit into the same deadline."""
SURVEY_TIMEOUT_S = 4.0
CLEANUP_INTERVAL_S = 60.0
CLEANUP_TIMEOUT_S = 120.0
"""No client waits for the periodic clean-up. The more images an engine has, the longer it takes to
list them, so a short timeout would stop the clean-up where it is needed most."""

Selection = tuple[Sequence[StoredContainer], Sequence[StoredImage]]


class StorageBroker:
    """Calls may run concurrently."""

    def __init__(self, ctx: ManagerContext, sessions: SessionRegistry) -> None:
        self._ctx = ctx
        self._sessions = sessions
        self._fan_out: FanOut[StorageReport] = FanOut(ctx, sessions, TIMEOUT_S)

    def on_report(self, node_id: str, report: StorageReport) -> None:
        self._fan_out.on_report(node_id, report.request_id, report)

    async def run(self) -> None:
        """Remove expired images periodically and after a policy change, until cancelled."""
        store = self._ctx.store
        policy = store.view.cluster.spec.image_cleanup

        async def policy_changed() -> None:
            await store.until(lambda view: view.cluster.spec.image_cleanup != policy, ("clusters",))

        while True:
            await wait_for_either(self._ctx.clock.sleep(CLEANUP_INTERVAL_S), policy_changed())
            policy = store.view.cluster.spec.image_cleanup
            while await self._remove_expired():
                pass

    async def disk_usage(self, nodes: Sequence[Node]) -> list[NodeDiskUsage]:
        reports = await self._list(nodes, measure=True)
        protected, usages = self._protected(), []
        for node in nodes:
            report = reports[node.id]
            usage = NodeDiskUsage(node_id=node.id, hostname=node_display_name(node))
            usage.errors.extend([*report.errors, *report.storage.warnings])
            if report.HasField("storage"):
                _add_totals(usage, report.storage, self._select(report.storage, protected))
            usages.append(usage)
        return usages

    async def prune(
        self, nodes: Sequence[Node], *, dry_run: bool, keep_containers: bool
    ) -> list[PrunedNode]:
        """Remove unused images of any age, and the containers of terminated tasks."""
        listed = await self._list(nodes, measure=True)
        protected = self._protected()
        selected = {
            node_id: self._select(report.storage, protected, keep_containers=keep_containers)
            for node_id, report in listed.items()
        }
        removed = {} if dry_run else await self._remove(selected)
        results = []
        for node in nodes:
            result = _prune_result(node, selected[node.id], removed.get(node.id))
            result.errors.extend(listed[node.id].errors)
            results.append(result)
        return results

    async def engine_disks(self, nodes: Sequence[Node]) -> dict[str, FileSystemUsage]:
        """Return the file system of each engine's data directory. Silent nodes are omitted."""
        reports = await self._list(nodes, SURVEY_TIMEOUT_S, measure=False)
        found = ((key, report.storage.file_systems) for key, report in reports.items())
        return {key: disks[-1] for key, disks in found if disks}

    async def pools(
        self, nodes: Sequence[Node], request: StorageRequest
    ) -> dict[str, StorageReport]:
        """Send a request about pools, and return a report for every node."""
        down = (node for node in nodes if node.status.state == NODE_STATE_DOWN)
        skipped = {node.id: StorageReport(errors=["the node is down"]) for node in down}
        wanted = {node.id: request for node in nodes if node.id not in skipped}
        return skipped | await self._send(wanted, TIMEOUT_S)

    async def inspect_paths(
        self, nodes: Sequence[Node], paths: Sequence[str]
    ) -> dict[str, Mapping[str, PathState.ValueType]]:
        """Return the state of each path by node id. Nodes that do not respond are omitted."""
        request = StorageRequest(inspect_paths=paths)
        wanted = {node.id: request for node in nodes if node.status.state != NODE_STATE_DOWN}
        reports = await self._send(wanted, PATHS_TIMEOUT_S)
        return {key: dict(report.paths) for key, report in reports.items() if not report.errors}

    async def accept_source(self, node_id: str, path: str) -> bool:
        """Let a node's tasks start on what a path has now. Return whether they had to wait."""
        reports = await self._send({node_id: StorageRequest(accept_source=path)}, PATHS_TIMEOUT_S)
        return node_id in reports and reports[node_id].has_accepted_source

    async def complete(self, survey: Survey) -> None:
        """Ask the nodes about the `unasked` keys. Without a response, use the inventory."""
        keys, survey.unasked = sorted(survey.unasked), set()
        nodes = [
            node for node in self._ctx.store.view.nodes if node.status.state != NODE_STATE_DOWN
        ]
        request = StorageRequest(survey=keys)
        reports = await self._send({node.id: request for node in nodes}, SURVEY_TIMEOUT_S)
        for key in keys:
            found = {
                node.id: reports[node.id].survey[key]
                if node.id in reports and key in reports[node.id].survey
                else self._from_inventory(node.id, key)
                for node in nodes
            }
            survey.facts[key] = {node_id: one for node_id, one in found.items() if one is not None}

    async def image_digests(
        self, node_ids: Collection[str], images: Sequence[str], namespace: str
    ) -> dict[str, dict[str, str]]:
        """Return, by node id, the digests of the tags that it may have; "" for an unknown one."""
        request = StorageRequest(inspect_images=images, image_namespace=namespace)
        reports = await self._send(dict.fromkeys(sorted(node_ids), request), SURVEY_TIMEOUT_S)
        found = {}
        for node_id, report in reports.items():
            if report.errors:
                found[node_id] = dict.fromkeys(images, "")
            else:
                digests = report.image_digests.items()
                found[node_id] = {image: one if is_digest(one) else "" for image, one in digests}
        return found

    async def measure(self, keys: Collection[str]) -> dict[str, int]:
        """Return the bytes that each node has in these host paths and volumes, if any."""
        nodes = filter(is_ready, self._ctx.store.view.nodes) if keys else ()
        request = StorageRequest(measure_data=sorted(keys))
        reports = await self._send({node.id: request for node in nodes}, SURVEY_TIMEOUT_S)
        return {key: one.data_bytes for key, one in reports.items() if one.data_bytes}

    async def volume_sizes(
        self, volumes: Sequence[Volume], only_node_id: str = ""
    ) -> dict[str, list[VolumeSize]]:
        """Return, by volume id, the size of each copy or why it is unknown."""
        nodes = self._ctx.store.view.nodes
        sizes: dict[str, list[VolumeSize]] = {volume.id: [] for volume in volumes}
        requests = defaultdict[str, StorageRequest](StorageRequest)
        for volume in volumes:
            if reason := unmeasured_reason(volume):
                sizes[volume.id].append(VolumeSize(error=reason))
                continue
            for node_id in holder_ids(volume):
                node = nodes.find(node_id)
                if node is None or (only_node_id and node_id != only_node_id):
                    continue
                size = VolumeSize(node_id=node.id, hostname=node_display_name(node))
                sizes[volume.id].append(size)
                if node.status.state == NODE_STATE_DOWN:
                    size.error = "the node is down"
                else:
                    requests[node.id].measure_volumes.append(size_query(volume, node.id))
        reports = await self._send(requests, MEASURE_TIMEOUT_S)
        for volume_id, copies in sizes.items():
            for size in copies:
                if report := reports.get(size.node_id):
                    unanswered = VolumeSize(error="; ".join(report.errors))
                    size.MergeFrom(report.volume_sizes.get(volume_id, unanswered))
        return sizes

    def _from_inventory(self, node_id: str, name: str) -> DataFacts | None:
        inventory = self._sessions.inventory_of(node_id)
        if inventory is None or name.startswith("/"):
            return None
        identity = inventory.identities.get(name, "")
        return DataFacts(
            state=PATH_STATE_PRESENT if identity else PATH_STATE_MISSING,
            shared=name in inventory.external_storage,
            fingerprint=identity,
            identity=identity,
        )

    async def compare_files(
        self, queries: Sequence[tuple[Delivery | None, Collection[str]]]
    ) -> list[list[DeliveryReport]]:
        """Send each query to its nodes. Return the reports for each, or none if one is missing."""
        requests, places = defaultdict[str, StorageRequest](StorageRequest), []
        for query, node_ids in queries:
            asked = sorted(node_ids) if query else []
            places.append([(key, len(requests[key].compare_files)) for key in asked])
            for key in asked:
                requests[key].compare_files.append(query or Delivery())
        reports = await self._send(requests, PATHS_TIMEOUT_S, patience_s=DISK_WAIT_S)
        found = ([reports[key].compared_files.get(index) for key, index in one] for one in places)
        return [list(filter(None, one)) if all(one) else [] for one in found]

    async def create_paths(
        self, paths: Mapping[str, Sequence[NewPath]]
    ) -> dict[str, StorageReport]:
        """Have each node create its paths, and return their reports."""
        requests = {key: StorageRequest(create_paths=new) for key, new in paths.items()}
        return await self._send(requests, PATHS_TIMEOUT_S, patience_s=DISK_WAIT_S)

    async def _remove_expired(self) -> bool:
        """Run one round. Return whether a node made progress but ran out of time."""
        view = self._ctx.store.view
        if view.cluster.spec.image_cleanup.disabled:
            return False
        nodes = [node for node in view.nodes if node.description.engine.startswith("docker")]
        reports = await self._list(nodes, CLEANUP_TIMEOUT_S, measure=False)
        if not any(unused_images(report.storage, ()) for report in reports.values()):
            return False
        protected, policy = self._protected(), view.cluster.spec.image_cleanup
        removed = await self._remove(
            {
                node_id: ((), expired_images(report.storage, protected, policy))
                for node_id, report in reports.items()
            },
            CLEANUP_TIMEOUT_S,
        )
        return any(report.incomplete and report.removed_image_ids for report in removed.values())

    def _protected(self) -> frozenset[str]:
        view = self._ctx.store.view
        return protected_images(
            Workloads(
                view.services, view.tasks, view.cron_jobs, view.revisions, view.stack_revisions
            )
        )

    def _select(
        self, storage: NodeStorage, protected: Collection[str], *, keep_containers: bool = False
    ) -> Selection:
        view = self._ctx.store.view
        tasks = filter(None, (view.tasks.find(item.task_id) for item in storage.containers))
        terminated = {task.id: task.service_id for task in tasks if is_terminated(task)}
        unused = set(terminated)
        for service in filter(None, map(view.services.find, set(terminated.values()))):
            unused -= reusable_task_ids(service, view.tasks.by("service_id", service.id))
        containers = [] if keep_containers else prunable_containers(storage, unused)
        return containers, unused_images(storage, protected, containers)

    async def _list(
        self, nodes: Sequence[Node], timeout_s: float = TIMEOUT_S, *, measure: bool
    ) -> dict[str, StorageReport]:
        """Return a report for every node; it has an error if the node cannot provide one."""
        skipped = {
            node.id: StorageReport(errors=["the node is down"])
            for node in nodes
            if node.status.state == NODE_STATE_DOWN
        }
        request = StorageRequest(measure=measure)
        wanted = {node.id: request for node in nodes if node.id not in skipped}
        return skipped | await self._send(wanted, timeout_s)

    async def _remove(
        self, selected: Mapping[str, Selection], timeout_s: float = TIMEOUT_S
    ) -> dict[str, StorageReport]:
        return await self._send(
            {
                node_id: StorageRequest(
                    remove_task_ids=dict.fromkeys(item.task_id for item in containers),
                    remove_image_ids=[image.id for image in images],
                )
                for node_id, (containers, images) in selected.items()
                if containers or images
            },
            timeout_s,
        )

    async def _send(
        self, requests: Mapping[str, StorageRequest], timeout_s: float, *, patience_s: float = 0.0
    ) -> dict[str, StorageReport]:
        def build(round_id: str, node_id: str) -> ManagerMessage:
            message = ManagerMessage(storage=requests[node_id])
            message.storage.id = round_id
            return message

        if not requests:
            return {}
        reports = await self._fan_out.gather(requests, build, timeout_s, patience_s=patience_s)
        missing = StorageReport(errors=["the node is not connected or did not respond in time"])
        return {node_id: reports.get(node_id, missing) for node_id in requests}


def _add_totals(usage: NodeDiskUsage, storage: NodeStorage, prunable: Selection) -> None:
    containers, images = prunable
    usage.file_systems.extend(storage.file_systems)
    usage.volumes.CopyFrom(storage.volumes)
    usage.images.CopyFrom(
        UsageTotal(
            count=len(storage.images),
            active=sum(image.containers > 0 for image in storage.images),
            size_bytes=storage.images_bytes,
            reclaimable_bytes=sum(image.size_bytes for image in images),
        )
    )
    for total, field in ((usage.containers, "size_bytes"), (usage.logs, "log_bytes")):
        total.count = len(storage.containers)
        total.active = sum(item.running for item in storage.containers)
        total.size_bytes = sum(getattr(item, field) for item in storage.containers)
        total.reclaimable_bytes = sum(getattr(item, field) for item in containers)


def _prune_result(node: Node, selected: Selection, report: StorageReport | None) -> PrunedNode:
    """Describe what `report` confirms as removed; without a report, all that was selected."""
    containers, images = selected
    if report is not None:
        containers = [item for item in containers if item.task_id in report.removed_task_ids]
        images = [image for image in images if image.id in report.removed_image_ids]
    return PrunedNode(
        node_id=node.id,
        hostname=node_display_name(node),
        task_ids=dict.fromkeys(item.task_id for item in containers),
        images=[next(iter(image.names), image.id) for image in images],
        reclaimed_bytes=sum(image.size_bytes for image in images)
        + sum(item.size_bytes + item.log_bytes for item in containers),
        errors=report.errors if report is not None else (),
        incomplete=report is not None and report.incomplete,
    )
