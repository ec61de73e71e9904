"""Says why no update of a service goes on, for everyone who shows how it stands."""

from __future__ import annotations

from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service


def why_halted(service: Service) -> str:
    """Return who or what paused its updates; "" when one may go on."""
    if service.paused:
        return "somebody paused its updates"
    return service.rollout.message if service.rollout.state == ROLLOUT_STATE_PAUSED else ""
