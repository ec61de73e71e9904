"""Delivers one receiver's messages in order, and retries them with a backoff."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from copy import copy
from math import inf
from typing import Final

import structlog

from swarmpy.core.notifications.plan import Occurrence, plan_messages
from swarmpy.core.notifications.receivers import all_states
from swarmpy.core.notifications.text import Writer
from swarmpy.core.notifications.tracker import CHECK_S, Tracker
from swarmpy.errors import SwarmPyError
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.notifications_pb2 import Receiver

log = structlog.get_logger()

HEARTBEAT_S: Final = 60.0
RETRY_MAX_S: Final = 300.0
FAILURES_SHOWN: Final = 3
"""Consecutive failures after which a receiver is a problem."""
RETRIES_AT_ONCE: Final = 2
"""Fewer than the sender's processes, so that failing receivers leave room for the others."""


class Outbox:
    """Works on a copy of the receiver's row, which its owner may store.

    A recipient that misses a message which others got continues with its own copy of the state.
    """

    def __init__(self, ctx: ManagerContext, row: Receiver, retries: asyncio.Semaphore) -> None:
        self._ctx = ctx
        self._retries = retries
        self._failures = Counter({n: FAILURES_SHOWN for n, s in all_states(row).items() if s.error})
        self._not_before_s: dict[int, float] = {}
        self.receiver = copy(row)

    @property
    def has_queue(self) -> bool:
        return any(state.queue for state in all_states(self.receiver).values())

    def plan(self, tracker: Tracker, occurrences: Sequence[Occurrence] = ()) -> None:
        receiver = copy(self.receiver)
        for state in reversed(all_states(self.receiver).values()):  # the first contains the others
            receiver.state.CopyFrom(state)
            state.CopyFrom(plan_messages(receiver, tracker, occurrences, self._writer()))

    async def send_next(self) -> bool:
        """Return whether a message was delivered."""
        for number, state in all_states(self.receiver).items():
            if (state.queue or state.dropped) and await self._attempt(number, self._send):
                return True
        return False

    async def _send(self, number: int) -> None:
        receiver, shared = self.receiver, self.receiver.state
        state, skip = all_states(receiver)[number], () if number else list(shared.recipients)
        message = (
            state.queue[0] if state.queue else self._writer().dropped(state.dropped, state.reported)
        )
        failed = await self._ctx.sender.send(receiver.url, message, only=number, skip=skip)
        log.info("notification_sent", receiver=receiver.name, title=message.title)
        for behind, error in failed.items():
            shared.recipients[behind].CopyFrom(copy(state))
            shared.recipients[behind].ClearField("recipients")
            self._record_failure(behind, error)
        if state.queue:
            del state.queue[0]
        else:
            state.dropped = 0
        shared.delivered_at_ms, state.error = self._ctx.now_ms, ""

    async def send_heartbeat(self) -> None:
        started_s = self._ctx.clock.monotonic()
        if await self._attempt(0, lambda _: self._ctx.sender.ping(self.receiver.url)):
            self._not_before_s[0] = started_s + HEARTBEAT_S - CHECK_S / 2
            self.receiver.state.error = ""

    async def _attempt(self, number: int, send: Callable[[int], Awaitable[None]]) -> bool:
        """Return whether `send` was due for this key of `all_states`, and has succeeded."""
        if self._ctx.clock.monotonic() < self._not_before_s.get(number, -inf):
            return False
        try:
            async with self._retries if self._failures[number] else nullcontext():
                await send(number)
        except SwarmPyError as error:
            self._record_failure(number, error.message)
            return False
        self._failures[number] = 0
        return True

    def _record_failure(self, number: int, error: str) -> None:
        receiver, now_s = self.receiver, self._ctx.clock.monotonic()
        log.warning("notification_failed", receiver=receiver.name, recipient=number, error=error)
        backoff_s = CHECK_S * 2 ** min(self._failures[number], 8)
        limit_s = HEARTBEAT_S if receiver.heartbeat else RETRY_MAX_S
        self._not_before_s[number] = now_s + min(backoff_s, limit_s) - CHECK_S / 2
        self._failures[number] += 1
        if self._failures[number] >= FAILURES_SHOWN:
            all_states(receiver)[number].error = error

    def _writer(self) -> Writer:
        return Writer(self._ctx.store.view.cluster.id, self._ctx.now_ms)
