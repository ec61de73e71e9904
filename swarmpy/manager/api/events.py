"""Events: what happened, for people."""

from __future__ import annotations

from swarmpy.core.model.events import concerns
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import ListEventsRequest, ListEventsResponse


class Events:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def list_events(self, request: ListEventsRequest) -> ListEventsResponse:
        """Return the events of one object (by id or name; of a service with those of its tasks),
        or all, oldest first.
        """
        events = (await self._seat.read()).events
        fits = [row for row in events if concerns(row, request.object)]
        return ListEventsResponse(events=fits)
