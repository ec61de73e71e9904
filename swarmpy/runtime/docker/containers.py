"""The containers of one node on its engine: makes, starts, finds and removes them, by task.

In a pod each container has a name; in a plain task the name of its only one is "".

Calls to the engine about one container that somebody may have made, or removed, already.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from docker import APIClient
from docker.errors import APIError, ImageNotFound, NotFound

from swarmpy.core.auth.pod_security import RESTRICTED, non_root_user
from swarmpy.core.container.messages import why_refused
from swarmpy.core.model.pod import SANDBOX, all_containers, is_pod
from swarmpy.errors import EngineUnavailable, TaskRefused
from swarmpy.interfaces import Clock, Dependencies, NameServer
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import (
    NODE_LABEL,
    TASK_LABEL,
    ContainerPlan,
    Json,
    plan_container,
    use_image,
)
from swarmpy.runtime.docker.gpus import Gpus
from swarmpy.runtime.docker.images import Images
from swarmpy.runtime.docker.networks import Networks, connect, takes_all_networks
from swarmpy.runtime.docker.pods import CONTAINER_LABEL, ORDER_LABEL, Pods, files_root
from swarmpy.runtime.docker.state import was_started
from swarmpy.runtime.docker.volumes import with_volumes
from swarmpy.runtime.task_files import forget_files, keep_files, memory_directory, refresh_files


def inspect(client: APIClient, container_id: str) -> Json | None:
    """Return what the engine says of a container; None when it is gone."""
    try:
        found: Json = client.inspect_container(container_id)
    except NotFound:
        return None
    return found


def image_user(client: APIClient, image: str) -> str:
    """Return the USER of an image that the engine has; "" if it sets none."""
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    return str(found["Config"].get("User") or "")


def image_entrypoint(client: APIClient, image: str) -> list[str] | None:
    """Return the ENTRYPOINT of an image that the engine has; None if it sets none."""
    found: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
    return list(found["Config"].get("Entrypoint") or ()) or None


def create(client: APIClient, plan: ContainerPlan) -> str | None:
    """Create and connect a container; return its id, or None when its image is not here."""
    try:
        made: Json = client.create_container_from_config(_body(client, plan), plan.name)  # type: ignore[no-untyped-call]
        made_id = str(made["Id"])
    except ImageNotFound:
        return None
    except APIError as error:
        made_id = _made_before(client, plan) if error.status_code == 409 else ""
        if not made_id:
            raise
    connect(client, made_id, dict(plan.further_networks))
    return made_id


def _body(client: APIClient, plan: ContainerPlan) -> Json:
    if not plan.further_networks or not takes_all_networks(client):
        return plan.body
    first = plan.body["NetworkingConfig"]["EndpointsConfig"]
    return plan.body | {"NetworkingConfig": {"EndpointsConfig": {**first, **plan.further_networks}}}


def _made_before(client: APIClient, plan: ContainerPlan) -> str:
    """Return the id of the container that has the name, if it is the same task's; else ""."""
    found = inspect(client, plan.name)
    labels = found["Config"]["Labels"] if found else {}
    wanted = plan.body["Labels"]
    same = all(labels.get(key) == wanted[key] for key in (NODE_LABEL, TASK_LABEL))
    return str(found["Id"]) if found and same else ""


def remove(client: APIClient, container_id: str) -> None:
    """Remove a container by force, with the volumes of it alone."""
    try:
        client.remove_container(container_id, v=True, force=True)
    except NotFound:
        return
    except APIError as error:
        if error.status_code != 409:  # somebody else removes it already
            raise


REMOVE_POLLS = 100
REMOVE_POLL_S = 0.1
ADDRESS_POLLS = 20
ADDRESS_POLL_S = 0.1
ADDRESS_HELD = "Address already in use"
"""What an engine says of an address that another container has."""


class Containers:
    """Knows which container belongs to which task.

    The engine is asked for all of them once; from then on only this object makes any. What it
    may have missed (a call without an answer) makes it ask again.
    """

    def __init__(
        self, engine: Engine, node_id: str, address: str, directory: Path, clock: Clock,
        names: NameServer | None,
    ) -> None:  # fmt: skip
        self._engine = engine
        self._clock = clock
        self._node_id = node_id
        self._address = address
        self._files = memory_directory(node_id, directory / "files")
        self._images = Images(engine)
        self._gpus = Gpus(engine, node_id)
        self._networks = Networks(engine, node_id, clock, names)
        self._pods = Pods(engine, node_id, address, self._files, self._networks)
        self._ids: dict[str, dict[str, str]] | None = None
        """Task id -> name -> container id; None when the engine must be asked."""
        self._listing = asyncio.Lock()

    async def task_ids(self) -> list[str]:
        return list(await self._known())

    async def names(self, task_id: str) -> list[str]:
        """Return the names of a task's containers, the first one first, the sandbox last."""
        names = list((await self._known()).get(task_id, ()))
        return sorted(names, key=lambda name: name == SANDBOX)

    async def inspect(self, task_id: str, name: str = "") -> Json | None:
        """Return what the engine says of a task's container (its first), None when it has none."""
        names = await self.names(task_id)
        name = name or next(iter(names), "")
        container_id = (await self._known()).get(task_id, {}).get(name)
        if container_id is None:
            return None
        found = await self._engine.ask("inspect a container", lambda c: inspect(c, container_id))
        if found is None:
            self._forget(task_id, name)
        return found

    async def inspect_here(self, task_id: str, name: str = "") -> Json:
        """Do the same for a task that must have a container.

        Raises:
            EngineUnavailable: it has none (any more): who looks again learns what is true.
        """
        found = await self.inspect(task_id, name)
        if found is None:
            raise EngineUnavailable(f"task {task_id} has no container on this node")
        return found

    async def make(self, task: Task, needs: Dependencies) -> None:
        """Make the container and what it needs. Nothing happens to one that has been started."""
        if is_pod(task.spec):
            await self._networks.bring_all(task.id, needs)
            await self._pods.make(task, needs, self._bring)
            return
        inspected = await self.inspect(task.id)
        if inspected is not None and was_started(inspected):
            return
        files = [
            file
            for spec in task.spec.containers[:1]
            for file in await asyncio.to_thread(keep_files, spec, needs, self._files / task.id)
        ]
        plan = plan_container(task, needs.networks, files, self._node_id, self._address)
        plan = replace(plan, body=with_volumes(plan.body, needs.volumes, self._node_id))
        await self._networks.bring_all(task.id, needs)
        plan = await self._networks.named(plan, task, needs.networks)
        if inspected is not None:
            made_id = str(inspected["Id"])
            await self._engine.change(
                "connect it", lambda c: connect(c, made_id, dict(plan.further_networks))
            )
        else:
            await self._bring(task, "", plan, task.spec.containers[0], needs)

    def progress(self, task_id: str) -> str:
        """Return what a task that is being made waits for."""
        return self._networks.progress(task_id) or self._images.progress(task_id)

    async def refresh(self, task: Task, needs: Dependencies) -> None:
        """Let the files of a task that change in place be what they now are."""
        if task.id in await self._known():
            for spec in all_containers(task.spec):
                root = files_root(self._files, task, spec)
                await asyncio.to_thread(refresh_files, spec, needs, root)

    async def start(self, task_id: str, name: str = "", *, again: bool = False) -> Json:
        """Start, unless it runs or, but for `again`, has run; return what the engine then says."""
        if name and name != SANDBOX:
            await self._start_sandbox(task_id)
        inspected = await self.inspect_here(task_id, name)
        if inspected["State"]["Running"] or (was_started(inspected) and not again):
            return inspected
        container_id = inspected["Id"]

        def start(client: APIClient) -> Json:
            client.start(container_id)
            found: Json = client.inspect_container(container_id)
            return found

        try:
            return await self._when_free(start)
        except TaskRefused as error:
            if not await self._networks.bring_back(inspected["NetworkSettings"]["Networks"]):
                raise TaskRefused(why_refused(error.message), remedy=error.remedy) from error
            return await self._engine.change("start the container", start)

    async def remove(self, task_id: str) -> None:
        """Remove the containers by force, with their files and the volumes of them alone."""
        names = await self.names(task_id)
        inspected = [await self.inspect(task_id, name) for name in names]
        for name in names:
            await self._remove(task_id, name)
        await self._networks.leave(inspected)
        if SANDBOX in names:
            await self._pods.remove_volumes(task_id)
        forget_files(self._files / task_id)

    async def remove_rest(self) -> None:
        """Remove what is left when no container of this node is: files and unused networks."""
        forget_files(self._files)
        await self.remove_lost_volumes()
        await self._networks.remove_unused()

    async def remove_lost_volumes(self) -> None:
        """Remove ephemeral volumes whose task is gone from here."""
        await self._pods.remove_lost_volumes(frozenset(await self._known()))

    # Inside

    async def _when_free(self, start: Callable[[APIClient], Json]) -> Json:
        """Start a container. The address of one that stopped is free a moment after it is said to
        have.
        """
        for _ in range(ADDRESS_POLLS):
            try:
                return await self._engine.change("start the container", start)
            except TaskRefused as error:
                if ADDRESS_HELD not in error.message:
                    raise
            await self._clock.sleep(ADDRESS_POLL_S)
        return await self._engine.change("start the container", start)

    async def _remove(self, task_id: str, name: str) -> None:
        container_id = (await self._known()).get(task_id, {}).get(name)
        if container_id is None:
            return
        await self._engine.change(
            "remove a container",
            lambda client: remove(client, container_id),
            pool=self._engine.removals,
        )
        await self._until_gone(container_id)
        self._forget(task_id, name)

    async def _start_sandbox(self, task_id: str) -> None:
        """Have the sandbox run. One that has ended is not started again: its address is gone."""
        sandbox = await self.start(task_id, SANDBOX)
        if not sandbox["State"]["Running"]:
            raise TaskRefused("the sandbox of the pod has ended")

    def _forget(self, task_id: str, name: str) -> None:
        if self._ids is not None and task_id in self._ids:
            self._ids[task_id].pop(name, None)
            if not self._ids[task_id]:
                del self._ids[task_id]

    async def _known(self) -> dict[str, dict[str, str]]:
        async with self._listing:
            if self._ids is None:
                filters = {"label": [f"{NODE_LABEL}={self._node_id}", TASK_LABEL]}
                found: list[Any] = await self._engine.ask(
                    "list containers", lambda client: client.containers(all=True, filters=filters)
                )
                found.sort(key=lambda one: int(one["Labels"].get(ORDER_LABEL, 0)))
                self._ids = {}
                for one in found:
                    name = one["Labels"].get(CONTAINER_LABEL, "")
                    self._ids.setdefault(one["Labels"][TASK_LABEL], {})[name] = one["Id"]
            return self._ids

    async def _bring(
        self,
        task: Task,
        name: str,
        plan: ContainerPlan,
        spec: ContainerSpec | None,
        needs: Dependencies,
    ) -> None:
        """Create a container unless it is there; fetch the image of its spec if it is not here."""
        there = (await self._known()).get(task.id, {})
        if name in there and await self.inspect(task.id, name) is not None:
            return
        if spec is not None:
            image = await self._images.bring(task.id, spec, task.image_digests, needs.registries)
            use_image(plan, spec, image.reference, image.digest)
            if task.pod_security == RESTRICTED and spec.run_as_non_root:
                user = await self._engine.ask(
                    "inspect an image", lambda c: image_user(c, image.reference)
                )
                plan.body["User"] = non_root_user(spec, user)
            if spec.no_args and not spec.args and plan.body["Entrypoint"] is None:
                # The engine drops the image's CMD only if the request sets an entrypoint.
                plan.body["Entrypoint"] = await self._engine.ask(
                    "inspect an image", lambda c: image_entrypoint(c, image.reference)
                )
        if await self._create(task, name, plan) is None:
            raise EngineUnavailable(f"image {plan.body['Image']} was here and is gone again")

    async def _create(self, task: Task, name: str, plan: ContainerPlan) -> str | None:
        """Create and connect; return the container's id, or None when its image is not here."""
        try:
            async with self._gpus.chosen(task, name, plan) as whole:
                made_id = await self._engine.change(
                    f"create the container of {task.service_name or 'a task'}",
                    lambda client: create(client, whole),
                )
        except TaskRefused as error:
            self._ids = None
            raise TaskRefused(why_refused(error.message), remedy=error.remedy) from error
        except BaseException:  # whatever it was, and whoever was cancelled: it may be there now
            self._ids = None
            raise
        if made_id is not None:
            (await self._known()).setdefault(task.id, {})[name] = made_id
        return made_id

    async def _until_gone(self, container_id: str) -> None:
        """Return when a removal that somebody else began has ended, too."""
        for _ in range(REMOVE_POLLS):
            if not await self._engine.ask("inspect", lambda c: inspect(c, container_id)):
                return
            await self._clock.sleep(REMOVE_POLL_S)
        raise EngineUnavailable(f"container {container_id[:12]} is still being removed")
