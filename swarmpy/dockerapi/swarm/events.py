"""The swarm's part of /events: changes to nodes, services, networks, configs and secrets.

Events are derived from a watch and are not stored. For a time in the past, the creation and the
last update of each object that still exists are reported.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from swarmpy.client.client import Client
from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import TABLE_OF
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.service import desired_replicas
from swarmpy.dockerapi.swarm.exchange import Filters, parse_time_ns
from swarmpy.dockerapi.swarm.nodes import AVAILABILITIES, ROLES, STATES
from swarmpy.dockerapi.swarm.schema import Json
from swarmpy.dockerapi.swarm.service_view import update_status
from swarmpy.pb.objects_pb2 import Config, Node, Secret, Service

KINDS = ("node", "service", "network", "config", "secret")


@dataclass(frozen=True, slots=True)
class Seen:
    """The part of an object that its next event is compared with."""

    kind: str
    name: str
    version: int
    attributes: Mapping[str, str]


def _seen(row: Any) -> Seen:
    name, attributes = row.spec.name, {}
    if isinstance(row, Service):
        replicas = desired_replicas(row)
        attributes = {
            "image": next((container.image for container in row.spec.task.containers), ""),
            "replicas": "" if replicas is None else str(replicas),
            "updatestate": update_status(row).get("State", ""),
        }
    elif isinstance(row, Node):
        name = row.description.hostname
        attributes = {
            "availability": AVAILABILITIES.get(row.spec.availability, ""),
            "role": ROLES.get(row.role, ""),
            "state": STATES[row.status.state],
        }
    elif isinstance(row, Config | Secret):
        name = family_of(row)
    return Seen(TABLE_OF[type(row)].removesuffix("s"), name, row.version, attributes)


def _event(action: str, row_id: str, now: Seen, at_ns: int, before: Seen | None = None) -> Json:
    attributes = {"name": now.name}
    for key, old in before.attributes.items() if before else ():
        if old != now.attributes[key]:
            changed = {f"{key}.new": now.attributes[key], f"{key}.old": old}
            attributes |= {name: value for name, value in changed.items() if value}
    return {
        "Type": now.kind,
        "Action": action,
        "Actor": {"ID": row_id, "Attributes": dict(sorted(attributes.items()))},
        "scope": "swarm",
        "time": at_ns // 10**9,
        "timeNano": at_ns,
    }


class EventSource:
    """Turns the batches of a watch into events. Performs no I/O."""

    def __init__(self) -> None:
        self._seen: dict[str, Seen] = {}

    def start(self, batch: Changes) -> list[Json]:
        """Take the first batch, and return the past events that it shows, oldest first."""
        events = []
        for row in batch.rows:
            if not getattr(row, "removing", False):
                seen = self._seen[row.id] = _seen(row)
                events.append(_event("create", row.id, seen, row.created_at_ms * 10**6))
                if row.updated_at_ms > row.created_at_ms:
                    events.append(_event("update", row.id, seen, row.updated_at_ms * 10**6))
        return sorted(events, key=lambda event: event["timeNano"])

    def take(self, batch: Changes, now_ns: int) -> Iterator[Json]:
        gone = [item.id for item in batch.removed]
        if batch.resync:
            gone += sorted(self._seen.keys() - {row.id for row in batch.rows})
        for row in batch.rows:
            before = self._seen.get(row.id)
            if getattr(row, "removing", False):
                gone.append(row.id)
            elif before is None or before.version != row.version:
                now = self._seen[row.id] = _seen(row)
                yield _event("update" if before else "create", row.id, now, now_ns, before)
        for row_id in gone:
            if (before := self._seen.pop(row_id, None)) is not None:
                yield _event("remove", row_id, before, now_ns)


def matches(filters: Filters, event: Json) -> bool:
    """As in Docker, a filter such as `service=web` is compared with objects of every type."""
    actor = event["Actor"]
    names = (actor["ID"], actor["Attributes"]["name"])
    return (
        filters.allows("event", event["Action"])
        and filters.allows_labels(actor["Attributes"])
        and all(
            any(filters.allows_prefix(key, name) for name in names)
            for key in (*KINDS, "container", "daemon", "image", "plugin", "volume")
        )
    )


def swarm_events(
    client: Client,
    filters: Mapping[str, Sequence[str]],
    since: str,
    until: str,
    _api_version: tuple[int, int],
    now_ns: Callable[[], int] = time.time_ns,
) -> AsyncIterator[Json]:
    """Return the events from `since` to `until`. Raises DockerError at once if one is invalid."""
    wanted = Filters(filters, filters)
    since_ns, until_ns = parse_time_ns(since, "since"), parse_time_ns(until, "until")
    tables = [f"{kind}s" for kind in KINDS if wanted.allows("type", kind)]
    # Stored times have whole milliseconds. Without `since`, the stream starts with this call.
    start_ns = (since_ns if since or until else now_ns()) // 10**6 * 10**6

    def remaining_s() -> float | None:
        return (until_ns - now_ns()) / 1e9 if until_ns else None

    def is_wanted(event: Json) -> bool:
        at_ns = event["timeNano"]
        return start_ns <= at_ns <= (until_ns or at_ns) and matches(wanted, event)

    async def events() -> AsyncIterator[Json]:
        if not tables or not wanted.allows("scope", "swarm"):
            return
        source = EventSource()
        async with aclosing(client.watch(tables)) as batches:
            pending = source.start(await anext(batches))
            while True:
                for event in filter(is_wanted, pending):
                    yield event
                try:
                    async with asyncio.timeout(remaining_s()):
                        pending = list(source.take(await anext(batches), now_ns()))
                except TimeoutError:
                    return

    return events()
