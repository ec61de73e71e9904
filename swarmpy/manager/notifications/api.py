"""Handlers for the receivers of notifications. None returns or quotes a URL."""

from typing import Final

from swarmpy.core.model.service import NO_STACK
from swarmpy.core.notifications.receivers import (
    RECEIVERS_MAX,
    all_states,
    failure_of,
    has_same_filter,
    keeps_incidents,
    require_receiver_name,
    validate_receiver,
    without_url,
)
from swarmpy.core.notifications.text import Writer
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING, HealthProblem
from swarmpy.pb.notifications_pb2 import (
    AddReceiverRequest,
    AddReceiverResponse,
    ListReceiversRequest,
    ListReceiversResponse,
    Receiver,
    RemoveReceiverRequest,
    RemoveReceiverResponse,
    TestReceiverRequest,
    TestReceiverResponse,
)
from swarmpy.rpc import call_warnings
from swarmpy.store.transaction import Transaction

SERVICES_WITHOUT_CLOSE: Final = frozenset({"Better Stack", "Spike.sh", "xMatters"})
TEST_OPEN_S: Final = 5.0
"""Services process requests asynchronously, so an immediate close could overtake the test."""


class Receivers:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def add_receiver(self, request: AddReceiverRequest) -> AddReceiverResponse:
        """A replaced receiver keeps its undelivered messages, unless its filter changes."""
        ctx = self._ctx
        validate_receiver(request)
        wanted = Receiver(
            id=ctx.ids.new_id(),
            name=request.receiver,
            url=request.url,
            service="HTTP" if request.heartbeat else await ctx.sender.check(request.url),
            heartbeat=request.heartbeat,
            severity=request.severity or SEVERITY_WARNING,
            namespaces=sorted(set(request.namespaces)),
            ignores_problems=request.heartbeat and not request.stop_on_problems,
            deployments_since_ms=ctx.now_ms if request.deployments else 0,
        )
        _check_deployments(wanted)

        def decide(tx: Transaction) -> tuple[Receiver | None, Receiver]:
            wanted.state.event_index = ctx.store.index
            for known in tx.view.receivers.by("name", wanted.name):
                if (
                    known.heartbeat
                    and wanted.heartbeat
                    and not request.HasField("stop_on_problems")
                ):
                    wanted.ignores_problems = known.ignores_problems
                with tx.receivers.edit(known.id) as edited:
                    _replace(edited, wanted)
                return known, edited
            if len(tx.view.receivers) >= RECEIVERS_MAX:
                raise WrongState(
                    f"the swarm already has {RECEIVERS_MAX} receivers, which is the limit",
                    remedy="remove one with swarmpy notify rm; a URL can name several recipients",
                )
            tx.receivers.create(wanted)
            return None, wanted

        previous, row = await ctx.write(decide)
        if previous and previous.url != row.url:
            await self._close_incidents(previous)
        if row.service in SERVICES_WITHOUT_CLOSE:
            call_warnings.warn(
                f"SwarmPy cannot close incidents at {row.service}: each message, also a test or "
                "Resolved, can open one and page someone; close them there"
            )
        if row.ignores_problems and (row.namespaces or row.severity > SEVERITY_WARNING):
            call_warnings.warn("a heartbeat's filters have no effect without --stop-on-problems")
        for name in wanted.namespaces:
            if name != NO_STACK and not ctx.store.view.stacks.by("name", name):
                call_warnings.warn(f"the namespace {name} does not exist yet")
        return AddReceiverResponse(receiver=without_url(row), updated=previous is not None)

    async def list_receivers(self, _request: ListReceiversRequest) -> ListReceiversResponse:
        rows = sorted((await self._ctx.read()).receivers, key=lambda row: row.name)
        return ListReceiversResponse(receivers=map(without_url, rows))

    async def test_receiver(self, request: TestReceiverRequest) -> TestReceiverResponse:
        """A success ends the receiver's problem, and its queue is retried at the next check."""
        require_receiver_name(request.receiver)
        ctx, view = self._ctx, await self._ctx.read()
        row = view.receivers.resolve(request.receiver)
        try:
            await (ctx.sender.ping(row.url) if row.heartbeat else self._send_test(row))
        except WrongState as error:
            raise WrongState(
                f"receiver {row.name}: {error.message}",
                remedy="check that the managers can reach it, or correct its URL: "
                f"swarmpy notify add {row.name} URL"
                + "; then test again, which closes an open test incident"
                * keeps_incidents(row),
            ) from None

        def decide(tx: Transaction) -> None:
            if (current := tx.view.receivers.find(row.id)) and current.url == row.url:
                with tx.receivers.edit(row.id) as edited:
                    edited.generation += 1
                    for state in all_states(edited).values():
                        state.error = ""

        if failure_of(row):
            await ctx.write(decide)
        return TestReceiverResponse()

    async def remove_receiver(self, request: RemoveReceiverRequest) -> RemoveReceiverResponse:
        require_receiver_name(request.receiver)

        def decide(tx: Transaction) -> Receiver:
            row = tx.view.receivers.resolve(request.receiver)
            tx.receivers.delete(row.id)
            return row

        await self._close_incidents(await self._ctx.write(decide))
        return RemoveReceiverResponse()

    async def _send_test(self, row: Receiver) -> None:
        """Each test incident has the same key, so it also closes one that was left open."""
        ctx, writer = self._ctx, self._writer()
        if keeps_incidents(row):
            test = HealthProblem(reason="Test", kind="receiver", id=row.name, name=row.name)
            test.severity, test.cause = SEVERITY_WARNING, "this incident closes by itself"
            try:
                await ctx.sender.send(row.url, writer.incident(test, is_open=True))
                await ctx.clock.sleep(TEST_OPEN_S)
            finally:
                await ctx.sender.send(row.url, writer.incident(test, is_open=False))
        elif failed := await ctx.sender.send(row.url, writer.test(row.name)):
            raise WrongState("; ".join(f"recipient {n}: {error}" for n, error in failed.items()))

    async def _close_incidents(self, row: Receiver) -> None:
        """Close what was opened with a URL that the swarm no longer has."""
        queued = (one for one in row.state.queue if one.incident and not one.severity)
        rest = (self._writer().incident(one, is_open=False) for one in row.state.reported)
        try:
            for message in (*rest, *queued) if keeps_incidents(row) else ():
                await self._ctx.sender.send(row.url, message)
        except WrongState as error:
            call_warnings.warn(f"close the open incidents at {row.service}: {error.message}")

    def _writer(self) -> Writer:
        return Writer(self._ctx.store.view.cluster.id, self._ctx.now_ms)


def _check_deployments(row: Receiver) -> None:
    is_pager = keeps_incidents(row) or row.service in SERVICES_WITHOUT_CLOSE
    if row.deployments_since_ms and (row.heartbeat or is_pager):
        remedy = "use --deployments with a receiver for mail, chat or a webhook"
        raise InvalidInput("a heartbeat or a pager cannot get deployments", remedy=remedy)


def _replace(row: Receiver, wanted: Receiver) -> None:
    """Incidents belong to a URL, and are closed when they end even if the filter has changed."""
    has_incidents = keeps_incidents(row) or keeps_incidents(wanted)
    if row.url != wanted.url if has_incidents else not has_same_filter(row, wanted):
        row.state.CopyFrom(wanted.state)
    row.state.error = ""
    row.state.recipients.clear()
    row.generation += 1
    row.url, row.service = wanted.url, wanted.service
    row.heartbeat, row.severity = wanted.heartbeat, wanted.severity
    row.ignores_problems = wanted.ignores_problems
    row.deployments_since_ms = wanted.deployments_since_ms
    row.namespaces[:] = wanted.namespaces
