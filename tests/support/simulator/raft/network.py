"""An unreliable network between Raft members. The seed selects one of two modes.

    links    Frames arrive in order while a link is up, delayed by loss or a partition. When the
             link breaks, frames in flight are dropped. This is the `PeerNetwork` contract.
    packets  Frames travel independently. They can be lost, delayed, duplicated or reordered, and
             can arrive after the link broke or after either end restarted.

Raft assumes no more than the second mode, so it must tolerate it.
"""

import asyncio
import random
from collections import deque
from dataclasses import dataclass, field
from typing import Protocol

LATENCY_S = (0.0005, 0.008)
LINK_S = (0.005, 0.1)
"""Range of the time to establish a link."""
RETRANSMIT_S = 0.1
LATE_S = 1.5
"""Maximum extra delay of a late packet."""


class End(Protocol):
    """A member's end of its links."""

    @property
    def name(self) -> str: ...

    def wants(self, peer: str) -> bool: ...

    def knows(self, peer: str) -> bool: ...

    def arrived(self, peer: str, frame: bytes) -> None: ...

    def link_changed(self, peer: str, *, up: bool) -> None: ...


@dataclass(slots=True)
class Way:
    """One direction between two members."""

    loss: float = 0.0
    twice: float = 0.0
    late: float = 0.0
    cut: bool = False
    queue: deque[bytes] = field(default_factory=deque)
    """Frames in flight, in links mode."""
    timers: int = 0
    last_at_s: float = 0.0


class HostileNetwork:
    """All endpoints and the links between them."""

    def __init__(self, rng: random.Random, *, in_order: bool) -> None:
        self.in_order = in_order
        self._rng = rng
        self._ends: dict[str, End] = {}
        self._directions: dict[tuple[str, str], Way] = {}
        self._links: dict[tuple[str, str], int] = {}
        """(lower name, higher name) -> serial number of the current link."""
        self._link_count = 0

    # --- endpoint API

    def open(self, end: End) -> None:
        self._ends[end.name] = end
        self.review(end.name)

    def close(self, name: str) -> None:
        self._ends.pop(name, None)
        self.review(name)

    def review(self, name: str) -> None:
        """Create and drop the links of endpoint `name` to match the current peer lists."""
        for other in [*self._ends, *(n for pair in self._links for n in pair)]:
            pair = _pair(name, other)
            if other == name:
                continue
            if not self._is_wanted(pair):
                self.break_link(*pair)
            elif pair not in self._links:
                delay_s = self._rng.uniform(*LINK_S)
                asyncio.get_running_loop().call_later(delay_s, self._establish_link, pair)

    def send(self, source: str, target: str, frame: bytes) -> bool:
        """Send a frame. Return False if there is no link."""
        if _pair(source, target) not in self._links:
            return False
        way = self.way(source, target)
        if self.in_order:
            way.queue.append(frame)
            self._flush(source, target)
            return True
        copies = 0 if way.cut or self._rng.random() < way.loss else 1
        if copies and self._rng.random() < way.twice:
            copies = 2
        for _ in range(copies):
            delay_s = self._delay_s(way)
            loop = asyncio.get_running_loop()
            loop.call_later(delay_s, self._deliver, source, target, frame)
        return True

    # --- fault injection

    def way(self, source: str, target: str) -> Way:
        return self._directions.setdefault((source, target), Way())

    def cut(self, source: str, target: str) -> None:
        """Block one direction. The link breaks if the partition lasts."""
        self.way(source, target).cut = True
        pair = _pair(source, target)
        link = self._links.get(pair)
        loop = asyncio.get_running_loop()
        loop.call_later(self._rng.uniform(0.2, 2.0), self._break_if_still_cut, pair, link)

    def mend(self, source: str, target: str) -> None:
        way = self.way(source, target)
        way.loss = way.twice = way.late = 0.0
        way.cut = False
        if self.in_order:
            self._flush(source, target)
        self.review(source)

    def mend_all(self) -> None:
        for source, target in list(self._directions):
            self.mend(source, target)

    def break_link(self, a: str, b: str) -> None:
        """Break the link and drop its queued frames. It is then re-established."""
        if self._links.pop(_pair(a, b), None) is None:
            return
        for source, target in ((a, b), (b, a)):
            self.way(source, target).queue.clear()
            if source in self._ends:
                self._ends[source].link_changed(target, up=False)
        self.review(a)

    # --- internals

    def _is_wanted(self, pair: tuple[str, str]) -> bool:
        """Return whether both ends accept each other and at least one can dial the other."""
        a, b = (self._ends.get(name) for name in pair)
        if a is None or b is None:
            return False
        wanted = a.wants(b.name) and b.wants(a.name)
        return wanted and (a.knows(b.name) or b.knows(a.name))

    def _establish_link(self, pair: tuple[str, str]) -> None:
        blocked = self.way(*pair).cut or self.way(*pair[::-1]).cut
        if blocked or pair in self._links or not self._is_wanted(pair):
            return
        self._link_count += 1
        self._links[pair] = self._link_count
        for name, other in (pair, pair[::-1]):
            self._ends[name].link_changed(other, up=True)

    def _break_if_still_cut(self, pair: tuple[str, str], link: int | None) -> None:
        still_cut = self.way(*pair).cut or self.way(*pair[::-1]).cut
        if link is not None and still_cut and self._links.get(pair) == link:
            self.break_link(*pair)

    def _delay_s(self, way: Way) -> float:
        delay_s = self._rng.uniform(*LATENCY_S)
        if way.late and self._rng.random() < way.late:
            delay_s += self._rng.uniform(0.0, LATE_S)
        while self.in_order and way.loss and self._rng.random() < way.loss:
            delay_s += RETRANSMIT_S
        return delay_s

    def _flush(self, source: str, target: str) -> None:
        """Set a timer for each unscheduled frame. Each timer delivers the head of the queue."""
        way = self.way(source, target)
        loop = asyncio.get_running_loop()
        while not way.cut and way.timers < len(way.queue):
            way.timers += 1
            way.last_at_s = max(way.last_at_s, loop.time() + self._delay_s(way))
            loop.call_at(way.last_at_s, self._deliver_next, source, target)

    def _deliver_next(self, source: str, target: str) -> None:
        way = self.way(source, target)
        way.timers -= 1
        if way.queue and not way.cut:
            self._deliver(source, target, way.queue.popleft())

    def _deliver(self, source: str, target: str, frame: bytes) -> None:
        end = self._ends.get(target)
        if end is not None:
            end.arrived(source, frame)


def _pair(a: str, b: str) -> tuple[str, str]:
    return (a, b) if a < b else (b, a)
