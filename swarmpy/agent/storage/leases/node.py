"""Exchanges a node's leases with the leader, and stores them."""

import asyncio
import hashlib
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from copy import deepcopy
from typing import Final

import grpc
import structlog
from google.protobuf.message import DecodeError

from swarmpy.agent.storage.leases.parts import FILE_NAME, LeaseParts
from swarmpy.agent.storage.leases.source import CALL_TIMEOUT_S, Source
from swarmpy.agent.storage.leases.witness import Witness
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.storage.leases.terms import renewal_interval_s
from swarmpy.errors import StorageCorrupt, SwarmPyError
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.leases_pb2 import PlannedStop, StoredLeases, SyncLeasesRequest, SyncLeasesResponse
from swarmpy.rpc.grpc_errors import convert_grpc_errors

log = structlog.get_logger()

FORMAT: Final = 1
RETRY_S: Final = 1.0
MIN_INTERVAL_S: Final = 0.1


def encode(stored: StoredLeases) -> bytes:
    """The checksum comes first, so that a truncated file does not look like one of release 0.4."""
    data = stored.SerializeToString()
    return StoredLeases(sha256=hashlib.sha256(data).digest()).SerializeToString() + data


def decode(data: bytes) -> StoredLeases:
    """Parse the file. Raises StorageCorrupt if it is damaged or has a newer format."""
    try:
        stored = StoredLeases.FromString(data)
    except DecodeError:
        stored = StoredLeases()
    if stored.format > FORMAT:
        raise StorageCorrupt(
            f"this node's volume leases were written by a newer swarmpy (format {stored.format})",
            remedy="install the version of swarmpy that wrote them, or a newer one",
        )
    stored.ClearField("sha256")
    is_verified = data == encode(stored)
    stored.DiscardUnknownFields()
    is_old = data == stored.SerializeToString() and (stored.held or stored.witnessed)
    if not (stored.format and (is_verified or is_old)):
        raise StorageCorrupt("the file is damaged")
    return stored


class NodeLeases:
    def __init__(self, parts: LeaseParts) -> None:
        self._parts = parts
        self._path = parts.directory / FILE_NAME
        self.damage = ""
        """Why the file is unusable. It is left as it is until the leader has sent the leases."""
        try:
            self._stored = decode(parts.disk.read(self._path))
        except FileNotFoundError:
            self._stored = StoredLeases(format=FORMAT)
        except (StorageCorrupt, OSError) as error:
            self._stored, self.damage = StoredLeases(), f"cannot read {self._path}: {error}"
            log.warning("leases_unreadable", error=self.damage)
        self.source = Source(parts, self._stored.held)
        self.witness = Witness(parts.clock)
        self.witness.replace(deepcopy(one) for one in self._stored.witnessed)
        self.stop: PlannedStop | None = None
        """Sent with every call, once the daemon gives up its leases."""
        self._leader: grpc.aio.Channel | None = None
        self._exchanging = asyncio.Lock()

    async def run(self) -> None:
        await self.source.load()
        try:
            async with TaskGroup() as group:
                group.create_task(self.source.run(), name="held leases")
                while True:
                    is_witness = bool(self.witness.leases)
                    with ExitStack() as stack:
                        if is_witness:
                            stack.enter_context(self._parts.port.renewing(self.witness.renew))
                        while is_witness == bool(self.witness.leases):
                            await self._sync()
        finally:
            await self._forget_leader()

    async def exchange(self, stop: PlannedStop | None = None) -> SyncLeasesResponse | None:
        """Call the leader once, and apply its response. Return None if no leader responds."""
        async with self._exchanging:  # responses must be applied in order
            self.store()
            request = SyncLeasesRequest(
                address=self._parts.address(),
                held=self.source.report(self._stored.held),
                witnessed=self.witness.report(self._stored.witnessed),
                stop=stop or self.stop,
            )
            asked_s = self._parts.clock.monotonic()
            response = await self._ask(request) if request.address else None
            if response is not None:
                self.source.apply(response, asked_s)
                self.witness.replace(response.witnessed)
                if self.damage:
                    self.witness.suspend()  # the lost record may have said so
                    self.damage = ""
                if self.store():
                    self._parts.sync_due.set()
            return response

    async def _sync(self) -> None:
        """Call the leader, and wait until the next call is due."""
        parts = self._parts
        parts.sync_due.clear()
        if (response := await self.exchange()) is None:
            await parts.clock.sleep(RETRY_S)
            return
        terms = [one.terms for one in response.grants] + [one.terms for one in response.witnessed]
        idle_s = CALL_TIMEOUT_S if self.source.leases else None
        if not terms and idle_s is None:
            async with self._exchanging:
                await self._forget_leader()
        await parts.clock.sleep(MIN_INTERVAL_S)
        with suppress(TimeoutError):
            async with asyncio.timeout(min(map(renewal_interval_s, terms), default=idle_s)):
                await parts.sync_due.wait()

    def store(self) -> bool:
        """Write the leases if they have changed, and return whether that was done."""
        held, witnessed = self.source.to_store(), self.witness.leases.values()
        current = StoredLeases(format=FORMAT, held=held, witnessed=witnessed)
        if self.damage or current == self._stored:
            return False
        # After a failure, the file can have either content. Only what both have is durable.
        self._stored = StoredLeases(
            held=[one for one in held if one.terms in [old.terms for old in self._stored.held]],
            witnessed=[one for one in witnessed if one in self._stored.witnessed],
        )
        try:
            if held or witnessed:
                self._parts.disk.replace(self._path, encode(current))
            else:
                self._parts.disk.remove(self._path)
        except OSError as error:
            log.warning("leases_not_written", error=str(error))
            return False
        self._stored = current
        return True

    async def _ask(self, request: SyncLeasesRequest) -> SyncLeasesResponse | None:
        """Ask the last leader, and then all managers at once, because some may not respond."""
        if self._leader is not None:
            if (response := await _call(self._leader, request)) is not None:
                return response
            await self._forget_leader()
        channels = [self._parts.channel(address) for address in self._parts.managers()]
        try:
            return await self._ask_all(channels, request)
        finally:
            for channel in channels:
                if channel is not self._leader:
                    await channel.close(None)

    async def _ask_all(
        self, channels: Sequence[grpc.aio.Channel], request: SyncLeasesRequest
    ) -> SyncLeasesResponse | None:
        responses: list[SyncLeasesResponse] = []

        async def ask(channel: grpc.aio.Channel) -> None:
            if (response := await _call(channel, request)) is not None and not responses:
                responses.append(response)
                self._leader = channel
                for call in calls:
                    call.cancel()

        async with TaskGroup() as group:
            calls = [group.create_task(ask(channel)) for channel in channels]
        return next(iter(responses), None)

    async def _forget_leader(self) -> None:
        channel, self._leader = self._leader, None
        if channel is not None:
            await channel.close(None)


async def _call(channel: grpc.aio.Channel, request: SyncLeasesRequest) -> SyncLeasesResponse | None:
    with suppress(SwarmPyError), convert_grpc_errors():
        response: SyncLeasesResponse = await DispatcherStub(channel).SyncLeases(
            request, timeout=CALL_TIMEOUT_S
        )
        return response
    return None
