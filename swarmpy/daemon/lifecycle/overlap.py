"""A daemon's state during the overlap with the daemon before it and the one after it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import structlog

from swarmpy.daemon.lifecycle import handover, processes
from swarmpy.listening_sockets import ListeningSockets

log = structlog.get_logger()

TAKEOVER_WAIT_S: Final = 10.0
"""How long a restart waits for this daemon's own takeover to finish."""


class Overlap:
    """Takes the traffic over from the previous daemon, and hands it over to the next one."""

    def __init__(self, state_dir: Path, release: Callable[[], None]) -> None:
        """`release` unlocks the state directory and lets the next daemon be started."""
        self.sockets = ListeningSockets()
        self.restart_requested = asyncio.Event()
        self._state_dir = state_dir
        self._release = release
        self._predecessor: handover.Predecessor | None = None
        self._has_taken_over = asyncio.Event()
        self._resources = contextlib.ExitStack()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Connect to the previous daemon, if there is one. The block lasts as long as the node."""
        try:
            self._predecessor = handover.Predecessor.connect(self._state_dir, self.sockets)
        except OSError as error:
            log.warning("takeover_failed", error=str(error))
            processes.stop_previous(self._state_dir)
        with self._resources:
            if self._predecessor is None:
                self._has_taken_over.set()
            else:
                self._resources.callback(self._predecessor.close)
                log.info("takeover_started")
            yield

    # --- as the next daemon

    @property
    def is_taking_over(self) -> bool:
        """Whether the previous daemon still serves traffic."""
        return not self._has_taken_over.is_set()

    async def take_gossip_port(self) -> None:
        if self._predecessor is not None:
            await self._predecessor.take_gossip_port()

    def finish_takeover(self) -> None:
        """Call this once every port that is still needed is served by this daemon."""
        predecessor, self._predecessor = self._predecessor, None
        if predecessor is not None:
            self.sockets.close_unused()
            predecessor.finish()
            self._has_taken_over.set()
            log.info("takeover_finished")

    async def wait_for_takeover(self) -> None:
        """Wait until the takeover has finished, for at most TAKEOVER_WAIT_S."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(TAKEOVER_WAIT_S):
                await self._has_taken_over.wait()

    # --- as the previous daemon

    async def hand_over(self, gossip: handover.Gossip) -> None:
        """Let the next daemon start, and return once it has taken over or has not come in time.

        Nothing may write to the state directory, the engine or the kernel any more.
        """
        try:
            self._resources.enter_context(processes.registered_as_previous(self._state_dir))
            with handover.listen(self._state_dir) as listener:
                self._release()
                log.info("handover_started")
                if await handover.serve_successors(listener, self.sockets, gossip):
                    log.info("handover_finished")
                else:
                    log.error("handover_timed_out", after_s=handover.SUCCESSOR_TIMEOUT_S)
        except OSError as error:  # such as a full disk: the next daemon starts after this one
            log.warning("handover_failed", error=str(error))
