"""Records the revision history of services, for rollbacks."""

from __future__ import annotations

from swarmpy.core.container.images import digests_for, restored_pins, set_pins
from swarmpy.core.model.service import with_current_scale
from swarmpy.ids import IdSource
from swarmpy.manager.auth.admission import ACTOR
from swarmpy.manager.queries.image_pins import digests_of_revision
from swarmpy.pb.objects_pb2 import Revision, Service
from swarmpy.store.transaction import Transaction

REVISIONS_KEPT = 10
"""Past revisions to keep in addition to the current one, unless the spec sets another number.

Each one stores a copy of the spec on every manager.
"""


def revert_to_revision(
    tx: Transaction, service: Service, number: int, reason: str, ids: IdSource
) -> None:
    """Restore a revision's spec, keeping the current replica count.

    `service` must be an object that this transaction writes.
    """
    rows = tx.view.revisions.by("service_id", service.id)
    spec = next(row.spec for row in rows if row.number == number)
    pins = restored_pins(service, spec, digests_of_revision(tx.view, service, spec, number))
    service.spec.CopyFrom(with_current_scale(service, spec))
    service.ClearField("previous_spec")
    service.ClearField("previous_image_digests")
    service.spec_version += 1
    set_pins(service, pins)
    service.ports_allocated = False
    record_revision(tx, service, reason, ids)
    service.proven_revision = service.revision
    service.proven_version = service.restored_version = service.spec_version


def record_revision(tx: Transaction, service: Service, reason: str, ids: IdSource) -> None:
    """Record the service's current spec as a new revision, and delete old revisions.

    `service` must be an object that this transaction writes.
    """
    service.revision += 1
    tx.revisions.create(
        Revision(
            id=ids.new_id(),
            service_id=service.id,
            number=service.revision,
            spec=service.spec,
            reason=reason,
            deployed_by=ACTOR.get(),
            image_digests=digests_for(service),
        )
    )
    has_limit = service.spec.HasField("revisions_kept")
    kept = service.spec.revisions_kept if has_limit else REVISIONS_KEPT
    for row in tx.view.revisions.by("service_id", service.id):
        if row.number < service.revision - kept and row.number != service.proven_revision:
            tx.revisions.delete(row.id)
