"""Loads the Kubernetes backend on first use. A swarm that does not need it saves its memory."""

import asyncio
from collections.abc import Iterable
from functools import cache
from typing import Any

from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, Object
from swarmpy.kubernetes.migration_candidates import candidates, has_pod_network
from swarmpy.manager.kubernetes.interface import KubernetesBackend
from swarmpy.pb.objects_pb2 import ResourceDefaults, Service
from swarmpy.store.store import Store
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


@cache
def load_backend() -> KubernetesBackend:
    """Return the backend. The first call takes about 0.15 s; any thread may make it."""
    from swarmpy.kubernetes.backend import Backend  # noqa: PLC0415

    return Backend()


async def preload_backend(store: Store) -> None:
    """Load the backend in a thread once an object is stored, so that a new leader has it."""
    await store.until(lambda view: len(view.kubernetes_objects) > 0, (TABLE,))
    await asyncio.to_thread(load_backend)


class LazyBackend:
    """Implements `KubernetesBackend`.

    The methods below are called for native objects too, and load the backend only if it has work
    to do. Every other attribute is the backend's.
    """

    def __getattr__(self, name: str) -> Any:
        return getattr(load_backend(), name)

    def resource_defaults(self, view: View, namespace: str) -> ResourceDefaults:
        if len(view.kubernetes_objects) == 0:
            return ResourceDefaults()
        return load_backend().resource_defaults(view, namespace)

    def check_limits(self, tx: Transaction, namespace: str) -> None:
        if len(tx.view.kubernetes_objects) > 0:
            load_backend().check_limits(tx, namespace)

    def is_from_manifest(self, service: Service) -> bool:
        return has_pod_network(service.spec)

    def unmigrated(self, view: View, namespace: str) -> Iterable[Object]:
        if not any(candidates(view, namespace)):
            return ()
        return load_backend().unmigrated(view, namespace)
