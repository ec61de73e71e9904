"""The daemon's side of gossip: supervises the gossip process and replays state after a restart.

Node ── put_all, describe, ... ──> DesiredState ────> pipe ──> gossip process
     <── watch ─────────────────── MembershipCache <── pipe <──
"""

import asyncio
import itertools
import random
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Final

import structlog

from swarmpy.core.cluster.gossip_profile import check_profile
from swarmpy.errors import InvalidInput, NotFound, Unavailable, WrongState
from swarmpy.gossip.cache import EMPTY_SNAPSHOT, MembershipCache
from swarmpy.gossip.child import ProcessHandle, spawn_gossip_process
from swarmpy.gossip.desired_state import JOIN_MAX, DesiredState
from swarmpy.gossip.epoch import EpochFile
from swarmpy.gossip.wire import validate_key_ring
from swarmpy.interfaces import Clock, GossipSnapshot, ProbeResult
from swarmpy.pb.gossip_local_pb2 import (
    GossipDescription,
    GossipLeave,
    GossipOrder,
    GossipPapers,
    GossipProbe,
    GossipProbed,
    GossipStart,
)
from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember
from swarmpy.pb.types_pb2 import GossipKeyRing
from swarmpy.security.tls_context import TlsCredentials

log = structlog.get_logger()

WATCH_INTERVAL_S: Final = 0.1
RESTART_MIN_S: Final = 0.2
RESTART_MAX_S: Final = 10.0
BACKOFF_RESET_S: Final = 30.0
"""After a process has run this long, the restart backoff is reset."""
CATCH_UP_S: Final = 3.0
"""How long the previous process's state is served while the new one has fewer entries."""
LEAVE_TIMEOUT_S: Final = 2.0
PROBE_TIMEOUT_S: Final = 3.0


@dataclass(frozen=True, slots=True)
class GossipConfig:
    """The identity and addresses with which a node gossips."""

    node_id: str
    cluster_id: str
    listen_address: str
    """host:port, for datagrams and streams."""
    address: str = ""
    """The advertised host:port. Defaults to `listen_address`."""


class GossipSupervisor:
    """Implements `GossipMembership`. Call `run` in a task of the owner's TaskGroup."""

    def __init__(
        self,
        config: GossipConfig,
        credentials: Callable[[], TlsCredentials],
        epochs: EpochFile,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        """`credentials` is called at each process start. Call `reload_credentials` if
        they change.
        """
        self.on_error: Callable[[str], object] = lambda _reason: None
        """Called with the reason why the port cannot be bound, and with "" once it can."""
        self.spawn: Callable[[], AbstractAsyncContextManager[ProcessHandle]] = spawn_gossip_process
        self._config = config
        self._credentials = credentials
        self._epochs = epochs
        self._clock = clock
        self._rng = rng
        self._profile = "default"
        self._desired = DesiredState()
        self._has_keys = asyncio.Event()
        self._child: ProcessHandle | None = None
        self._cache = MembershipCache()
        self._served_cache = MembershipCache()
        self._serve_stale_until = 0.0
        self._changed = asyncio.Event()
        self._probes: dict[int, asyncio.Future[GossipProbed]] = {}
        self._numbers = itertools.count(1)
        self._leaving = False
        self._left = asyncio.Event()

    # --- interface: queries

    @property
    def picture(self) -> GossipSnapshot:
        now = self._clock.monotonic()
        if self._served_cache is not self._cache and (
            now >= self._serve_stale_until or len(self._cache) >= len(self._served_cache)
        ):
            self._served_cache = self._cache
        return self._served_cache.snapshot(now) if len(self._served_cache) else EMPTY_SNAPSHOT

    @property
    def keys(self) -> GossipKeyRing:
        return self._desired.keys

    async def watch(self) -> AsyncGenerator[GossipSnapshot]:
        while True:
            changed = self._changed
            yield self.picture
            await self._clock.sleep(WATCH_INTERVAL_S)
            await changed.wait()

    # --- interface: updates

    def put_all(self, endpoints: Iterable[GossipEndpoint]) -> None:
        self._send(self._desired.put_all(endpoints))

    def describe(self, *, api_address: str, term: int, leader_id: str) -> None:
        description = GossipDescription(api_address=api_address, term=term, leader_id=leader_id)
        self._send(self._desired.describe(description))

    def set_keys(self, ring: GossipKeyRing) -> None:
        validate_key_ring(ring)
        self._send(self._desired.set_keys(ring))
        if ring.keys:
            self._has_keys.set()

    def join(self, addresses: Iterable[str]) -> None:
        own = {self._config.address, self._config.listen_address}
        self._send(self._desired.join(address for address in addresses if address not in own))

    def forget(self, node_id: str) -> None:
        self._send(self._desired.forget(node_id))

    def readmit(self, node_id: str) -> None:
        """Undo `forget`."""
        self._send(self._desired.readmit(node_id))

    def ignore_clones(self, clones: Iterable[GossipMember]) -> None:
        """Drop the messages that these hosts send with these ids. Replaces the previous list."""
        self._send(self._desired.ignore_clones(clones))

    def reload_credentials(self) -> None:
        """Use the current certificate for new streams."""
        self._send([GossipOrder(papers=_credentials_message(self._credentials()))])

    def set_profile(self, name: str) -> None:
        """Switch to another timing profile. A running process is restarted.

        Raises:
            InvalidInput: the profile does not exist.
        """
        check_profile(name)
        if name != self._profile:
            self._profile = name
            if self._child is not None:
                self._child.terminate()

    async def leave(self) -> None:
        self._leaving = True
        if self._child is None:
            return
        self._send([GossipOrder(leave=GossipLeave())])
        try:
            async with asyncio.timeout(LEAVE_TIMEOUT_S):
                await self._left.wait()
        except TimeoutError:
            log.warning("gossip_leave_timed_out")

    async def probe(self, node_id: str) -> ProbeResult:
        if self._child is None:
            raise Unavailable("gossip is not running on this node", remedy="try again in a moment")
        if node_id not in self.picture.members:
            raise NotFound(f"node {node_id} is not a gossip member", remedy="see swarmpy node ls")
        number = next(self._numbers)
        future = self._probes[number] = asyncio.get_running_loop().create_future()
        self._send([GossipOrder(probe=GossipProbe(number=number, node_id=node_id))])
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                probed = await future
        except TimeoutError:
            return ProbeResult(None, None)
        finally:
            del self._probes[number]
        return ProbeResult(
            probed.datagram_s if probed.HasField("datagram_s") else None,
            probed.stream_s if probed.HasField("stream_s") else None,
        )

    def _send(self, orders: Iterable[GossipOrder]) -> None:
        for order in orders:  # consume it even without a process: the generator updates the state
            if self._child is not None:
                self._child.send(order)

    # --- process supervision

    async def run(self) -> None:
        """Wait for the gossip keys, then keep a gossip process running until cancelled."""
        await self._has_keys.wait()
        backoff_s = RESTART_MIN_S
        while not self._leaving:
            started_at = self._clock.monotonic()
            try:
                await self._run_process()
            except (OSError, asyncio.IncompleteReadError, WrongState, InvalidInput) as error:
                log.warning("gossip_process_exited", error=str(error) or type(error).__name__)
            if self._clock.monotonic() - started_at > BACKOFF_RESET_S:
                backoff_s = RESTART_MIN_S
            await self._clock.sleep(backoff_s * self._rng.uniform(0.5, 1.0))
            backoff_s = min(2 * backoff_s, RESTART_MAX_S)

    async def _run_process(self) -> None:
        """Start a process and read its reports until it exits."""
        async with self.spawn() as process:
            process.send(GossipOrder(start=self._start_message()))
            started = await process.read()
            self.on_error(started.refusal.message)
            if started.HasField("refusal"):
                raise WrongState(started.refusal.message, remedy=started.refusal.remedy)
            log.info("gossip_started", address=started.started.address)
            known = self._served_cache.addresses(JOIN_MAX)
            self._cache, self._serve_stale_until = (
                MembershipCache(),
                self._clock.monotonic() + CATCH_UP_S,
            )
            for order in self._desired.replay(known):
                process.send(order)
            self._child = process
            caught_up = asyncio.get_running_loop().call_later(CATCH_UP_S, self._notify_watchers)
            try:
                await self._read_reports(process)
            finally:
                caught_up.cancel()
                self._child = None

    def _start_message(self) -> GossipStart:
        config = self._config
        me = GossipMember(
            node_id=config.node_id,
            address=config.address or config.listen_address,
            epoch=self._epochs.next(),
        )
        return GossipStart(
            me=me,
            listen_address=config.listen_address,
            cluster_id=config.cluster_id,
            profile=self._profile,
            papers=_credentials_message(self._credentials()),
            keys=self._desired.keys,
        )

    async def _read_reports(self, process: ProcessHandle) -> None:
        while True:
            report = await process.read()
            if self._cache.apply(report, self._clock.monotonic()):
                if report.HasField("pulse"):  # a pulse ends a batch of reports
                    self._notify_watchers()
            elif report.HasField("probed"):
                future = self._probes.get(report.probed.number)
                if future is not None and not future.done():
                    future.set_result(report.probed)
            elif report.HasField("left"):
                self._left.set()
                return

    def _notify_watchers(self) -> None:
        """Notify all watchers."""
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()


def _credentials_message(credentials: TlsCredentials) -> GossipPapers:
    return GossipPapers(
        certificate_pem=credentials.certificate_pem,
        key_pem=credentials.key_pem,
        ca_certificate_pem=credentials.ca_certificate_pem,
    )
