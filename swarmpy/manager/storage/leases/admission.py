"""Refuses a user's write that asks for an automatic failover which the swarm cannot provide.

What is stored already is not checked again, so a swarm that has lost a manager can still deploy.
"""

from collections.abc import Iterator
from functools import partial

from swarmpy.core.model.standby import fails_over_automatically
from swarmpy.core.model.volumes import mounted_volumes
from swarmpy.core.storage.leases import terms
from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import Network, Service
from swarmpy.store.transaction import Transaction


def require_fence(tx: Transaction) -> None:
    """Raises WrongState."""
    added = sorted(
        row.spec.name
        for old, row in tx.volumes.written()
        if fails_over_automatically(row) and (old is None or not fails_over_automatically(old))
    )
    if added:
        nodes = list(tx.view.nodes)
        _refuse(added[0], terms.managers_obstacle(nodes) or terms.nodes_obstacle(nodes))
        for service in filter(None, (tx.services.find(row.id) for row in tx.view.services)):
            if not service.removing and not set(added).isdisjoint(
                mounted_volumes(service.spec.task)
            ):
                _check_network(tx, service)
    for old, service in tx.services.written():
        if old is None or old.spec.task != service.spec.task:
            _check_network(tx, service)


def _check_network(tx: Transaction, service: Service) -> None:
    spec = service.spec
    for name in mounted_volumes(spec.task):
        stored = (tx.volumes.find(row.id) for row in tx.view.volumes.by("name", name))
        new = (row for old, row in tx.volumes.written() if old is None and row.spec.name == name)
        if any(
            row and not row.removing and fails_over_automatically(row) for row in (*stored, *new)
        ):
            _refuse(name, terms.network_obstacle(spec.name, spec.task, partial(_networks, tx)))


def _networks(tx: Transaction, name: str) -> Iterator[Network]:
    yield from tx.view.networks.by("name", name)
    yield from (row for _, row in tx.networks.written() if row.spec.name == name)


def _refuse(volume_name: str, obstacle: terms.Obstacle | None) -> None:
    if obstacle is not None:
        raise WrongState(f"volume {volume_name!r}: {obstacle.error}", remedy=obstacle.remedy)
