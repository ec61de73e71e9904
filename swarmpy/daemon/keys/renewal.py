"""Keeps the node's certificate valid.

    valid, under 30 days left   RenewCertificate on the leader, over mutual TLS
    invalid, on a manager       signed here, with the CA key in the manager's stored state
    invalid, otherwise          the join protocol, with a proof of possession of the old key
    a CA rotation               new roots or a new certificate, as the leader instructs

A certificate is invalid once it has expired, and also before its validity begins: it may have
been issued while the clock was wrong.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any

import grpc
import structlog

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.concurrency.ticks import next_tick
from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, StorageFull, SwarmPyError, TimedOut, Unavailable
from swarmpy.interfaces import Clock, Disk
from swarmpy.pb.dispatcher_pb2 import CaUpdate, RenewCertificateRequest, ReportCaRequest
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.rpc.grpc_channel import channel_to
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.rpc.join_client import rejoin
from swarmpy.security.certificates import new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity, StoredIdentity
from swarmpy.security.sealed import FileCipher
from swarmpy.security.trust import issuer_of, root_names

log = structlog.get_logger()

RENEW_LEFT_S = 30 * 86400.0
"""A certificate with less time than this is renewed."""
RENEW_EVERY_S = 3600.0
"""Between renewals of certificates whose whole lifetime is shorter than `RENEW_LEFT_S`."""
CHECK_S = 2.0
"""The wall clock may jump past the expiry at any time, for example when a VM resumes."""
RETRY_MAX_S = 300.0
REFUSED_RETRY_S = 30.0
"""How long a node waits after a manager has refused its renewal."""
CALL_TIMEOUT_S = 10.0
NOT_RENEWED = "CertificateExpiring"


class Renewal:
    """Owns the node's identity: `identity` is always the newest one."""

    def __init__(  # noqa: PLR0913, PLR0917  its dependencies are injected
        self,
        identity: NodeIdentity,
        settings: Settings,
        disk: Disk,
        seal: FileCipher,
        clock: Clock,
        known: KnownManagers,
        api_addresses: Callable[[], Sequence[str]],
        on_change: Callable[[NodeIdentity], None],
    ) -> None:
        """`on_change` is called with the previous identity after each renewal."""
        self.identity = identity
        self._settings = settings
        self._disk = disk
        self._seal = seal
        self._clock = clock
        self._known = known
        self._api_addresses = api_addresses
        self._on_change = on_change
        self._changing = asyncio.Lock()
        """Keeps a slow renewal from undoing a later phase of a CA rotation."""
        self._ca_update = CaUpdate()
        self._has_ca_update = asyncio.Event()
        self._error: SwarmPyError | None = None
        """Why the invalid certificate was not renewed."""
        self.faults: list[NodeFault] = []
        """Has an entry once the renewal of a valid certificate has failed for several minutes."""
        self.sign_locally: Callable[[NodeIdentity], Awaitable[NodeIdentity]] | None = None
        """Set while this node is a manager whose stored state is unlocked."""

    def conditions(self) -> Iterator[NodeCondition]:
        if self._is_valid():
            return
        problem, error = validity_problem(self.identity, self._clock.now()), self._error
        if error is None:
            yield condition(Reason.CERTIFICATE_INVALID, f"{problem}; renewal is in progress")
        else:
            yield condition(
                Reason.CERTIFICATE_INVALID,
                f"{problem} and is not renewed yet: {error.message}",
                error.remedy,
                needs_operator=_is_refusal(error),
            )

    async def run(self) -> None:
        """Renew the certificate whenever that is due, and follow CA rotations, until cancelled."""
        async with TaskGroup() as group:
            group.create_task(self._follow_ca_updates(), name="ca updates")
            await self._keep_valid()

    async def _keep_valid(self) -> None:
        renew_at_s, recover_at_s, retry_s = 0.0, 0.0, CHECK_S
        while True:
            now_s = self._clock.monotonic()
            if not self._is_valid():
                if now_s >= recover_at_s:
                    recover_at_s = now_s + await self._recover()
            elif now_s >= renew_at_s and self._left_s() < RENEW_LEFT_S:
                try:
                    await self.renew()
                    renew_at_s, retry_s = now_s + RENEW_EVERY_S, CHECK_S
                except SwarmPyError as error:
                    log.warning("certificate_not_renewed", error=str(error))
                    if retry_s >= RETRY_MAX_S and not self.faults:
                        cause = f"its certificate is not renewed: {error.message}"
                        remedy = error.remedy or "see the log of that node"
                        self.faults = [NodeFault(reason=NOT_RENEWED, cause=cause, remedy=remedy)]
                    renew_at_s, retry_s = now_s + retry_s, min(2 * retry_s, RETRY_MAX_S)
            await next_tick(self._clock, CHECK_S)

    async def renew(self) -> None:
        """Get a certificate from the leader, for the role that the swarm has assigned.

        Raises:
            SwarmPyError: the error of the last manager that was tried.
        """
        async with self._changing:
            key_pem, csr_pem = new_key_and_csr()
            request = RenewCertificateRequest(csr_pem=csr_pem)
            response = await self._call_leader(lambda stub: stub.RenewCertificate, request)
            pems = response.certificate_pem, key_pem, response.ca_certificate_pem
            self._save(NodeIdentity.read(*pems), "leader")

    def on_ca_update(self, update: CaUpdate) -> None:
        """Take the leader's instruction for a phase of a CA rotation; `run` carries it out."""
        self._ca_update = update
        self._has_ca_update.set()

    async def _follow_ca_updates(self) -> None:
        while True:
            await self._has_ca_update.wait()
            self._has_ca_update.clear()
            try:
                await self._apply(self._ca_update)
            except SwarmPyError as error:
                log.warning("ca_update_not_applied", error=str(error))
                self._has_ca_update.set()
                await self._clock.sleep(CHECK_S)

    async def _apply(self, update: CaUpdate) -> None:
        """Store the certificate and roots that the phase requires, and only then report them."""
        if issuer_of(self.identity.certificate_pem) != update.issuer:
            await self.renew()  # the response contains the current roots
        else:
            async with self._changing:
                own = self.identity
                updated = NodeIdentity.read(own.certificate_pem, own.key_pem, update.trusted_pem)
                if updated != own:
                    self._save(updated, "CA rotation")
        request = ReportCaRequest(trusted=root_names(self.identity.ca_certificate_pem))
        await self._call_leader(lambda stub: stub.ReportCa, request)

    async def _call_leader(self, method: Callable[[Any], Any], request: Any) -> Any:
        """Try each manager with the current identity. Raises the error of the last one."""
        failure: SwarmPyError = Unavailable("no manager is known", remedy="swarmpy rejoin ADDRESS")
        for address in self._api_addresses():
            channel: grpc.aio.Channel = channel_to(address, self.identity)
            try:
                with convert_grpc_errors():
                    return await method(DispatcherStub(channel))(request, timeout=CALL_TIMEOUT_S)
            except SwarmPyError as error:
                failure = error
            finally:
                await channel.close(None)
        raise failure

    async def renew_locally(self) -> None:
        """Replace an invalid certificate with one signed here, if this node is able to."""
        if self.sign_locally is None or self._is_valid():
            return
        try:
            renewed = await self.sign_locally(self.identity)
            if not self._is_valid():  # prefer the leader's certificate, whose role is current
                self._save(renewed, "local CA key")
        except SwarmPyError as error:
            log.info("certificate_not_signed_locally", error=str(error))

    async def _recover(self) -> float:
        """Try once to replace the invalid certificate; return the delay until the next try."""
        await self.renew_locally()
        try:
            if not self._is_valid():
                self._save(await self._rejoin(), "join protocol")
        except SwarmPyError as error:
            self._error = error
            return REFUSED_RETRY_S if _is_refusal(error) else 0.0
        return 0.0

    async def _rejoin(self) -> NodeIdentity:
        failures: list[SwarmPyError] = []
        addresses = self._known.cluster_addresses(self._settings.cluster_port)
        for address in addresses:
            try:
                renewed, _ = await rejoin(address, self.identity, int(self._clock.now() * 1000))
            except (Unavailable, TimedOut, InvalidInput) as error:
                failures.append(error)  # specific to this manager, such as its own expiry
            else:
                return renewed
        if failures and all(map(_is_refusal, failures)):
            raise failures[0]
        causes = "; ".join(dict.fromkeys(error.message for error in failures))
        raise Unavailable(
            causes or "no manager is known",
            remedy="start a majority of the managers, and unlock them if autolock is on; if they "
            "have another address or cluster port: swarmpy rejoin HOST:PORT",
        )

    def _left_s(self) -> float:
        return self.identity.expires_at_s - self._clock.now()

    def _is_valid(self) -> bool:
        """Return whether the certificate is valid, adopting one that `swarmpy rejoin` wrote."""
        now_s = self._clock.now()
        if self.identity.is_valid_at(now_s):
            return True
        try:
            saved = NodeIdentity.load(self._disk, self._settings.state_dir, self._seal)
        except SwarmPyError, OSError:
            return False
        if saved is None or saved.node_id != self.identity.node_id or not saved.is_valid_at(now_s):
            return False
        self._use(saved, "swarmpy rejoin")
        return True

    def _save(self, identity: NodeIdentity, source: str) -> None:
        try:
            identity.save(self._disk, self._settings.state_dir, self._seal)
        except OSError as error:
            raise StorageFull(
                f"cannot write the new certificate to {self._settings.state_dir}: {error.strerror}",
                remedy="free some space there, or repair the disk",
            ) from error
        self._use(identity, source)

    def _use(self, identity: NodeIdentity, source: str) -> None:
        previous, self.identity, self._error = self.identity, identity, None
        self.faults = []
        log.info("node_certificate_replaced", source=source)
        self._on_change(previous)


def validity_problem(identity: NodeIdentity | StoredIdentity, now_s: float) -> str:
    """Describe why a certificate is not valid at `now_s`."""
    if now_s <= identity.expires_at_s:
        return "the node certificate is not valid yet by this host's clock"
    expiry = time.strftime("%F %R UTC", time.gmtime(identity.expires_at_s))
    return f"the node certificate expired at {expiry}"


def _is_refusal(error: SwarmPyError) -> bool:
    return not isinstance(error, Unavailable | TimedOut)
