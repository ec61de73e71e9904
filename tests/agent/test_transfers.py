"""Transfer streams over real gRPC and TLS: from the leader, relayed by it, and between nodes."""

import asyncio
import socket
from contextlib import AsyncExitStack, suppress
from functools import partial

import grpc
import pytest

from swarmpy.agent.stream import Stream
from swarmpy.agent.transfers import NodeTransfers
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import PermissionDenied, StorageFull, SwarmPyError, Unavailable, WrongState
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES
from swarmpy.manager.auth.transfers import NODE_RULES
from swarmpy.pb.dispatcher_pb2 import AgentMessage, Hello
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.objects_pb2 import NodeDescription
from swarmpy.pb.storage_pb2 import StorageReport
from swarmpy.pb.transfer_pb2 import TransferRequest
from swarmpy.rpc.transfer_port import TransferPort
from swarmpy.rpc.transfer_stream import FramedStream, in_background
from tests.manager.one_manager import put, this_version
from tests.manager.two_managers import two_managers
from tests.security.certificate_makers import node as identity_of
from tests.support import builders

FULL_FRAME = bytes(MAX_FRAME_BYTES)


class WorkerChannel:
    """States the caller's identity in metadata, as `two_managers` expects."""

    def __init__(self, node_id, address):
        self._channel = grpc.aio.insecure_channel(address)
        self._metadata = (("who", f"worker:{node_id}"),)
        self.close = self._channel.close

    def __getattr__(self, kind):
        def method(*args, **kwargs):
            return partial(getattr(self._channel, kind)(*args, **kwargs), metadata=self._metadata)

        return method


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def is_listening(address):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(address.partition(":")[2]))) == 0


class Worker:
    """The part of an agent that serves transfers."""

    def __init__(self, node_id, *, reachable):
        self.node_id, self.address = node_id, free_address()
        identity = identity_of(node_id)
        advertised = self.address if reachable else free_address()
        self.port = TransferPort(lambda: identity, self.address, advertised)
        self.transfers = NodeTransfers(self, SystemClock(), self.port)
        self.connected, self.stop = asyncio.Event(), asyncio.Event()

    def channel(self, address):
        return WorkerChannel(self.node_id, address)

    async def run(self, leader):
        with self.transfers.using_leader(leader):
            async with in_background(self.port.run()), in_background(self._session(leader)):
                await self.stop.wait()

    async def _session(self, leader):
        channel = self.channel(leader)
        call, hello = Stream(DispatcherStub(channel).Session()), Hello(address="127.0.0.1")
        hello.description.hostname = self.node_id
        hello.description.MergeFrom(NodeDescription(**this_version()))
        async with AsyncExitStack() as stack:
            stack.push_async_callback(channel.close)
            await call.send(AgentMessage(hello=hello))
            with suppress(Unavailable):
                while message := await call.read():
                    self.connected.set()
                    if message.HasField("transfer"):
                        serving = in_background(self.transfers.accept(message.transfer))
                        await stack.enter_async_context(serving)
                    if message.HasField("storage"):  # a prune would wait for its timeout
                        report = StorageReport(request_id=message.storage.id)
                        await call.send(AgentMessage(storage=report))
            await asyncio.Event().wait()


class Pair:
    """Opens streams to the worker w2."""

    def __init__(self, path, managers):
        self.path, self.managers = path, managers
        self.caller = Worker("w1", reachable=True)
        self.server = Worker("w2", reachable=path != "relayed")

    def open(self, handler, subject="allowed"):
        if handler is not None:
            self.server.transfers.serve("test", handler)
        leader = self.managers.managers["m1"].leader_state()
        opener = leader.transfers if self.path == "from the leader" else self.caller.transfers
        return opener.open("w2", "test", subject)


@pytest.fixture(params=["from the leader", "relayed", "direct"])
async def pair(request, monkeypatch):
    monkeypatch.setitem(NODE_RULES, "test", lambda _view, *ids: ids == ("w1", "w2", "allowed"))
    async with two_managers() as managers, AsyncExitStack() as stack:
        await put(managers.stores["m1"], nodes=[builders.node("w2")])
        async with managers.stores["m1"].update() as tx:
            for node_id in ("w1", "w2"):
                with tx.nodes.edit(node_id) as node:
                    node.status.address = "127.0.0.1"  # as in its Hello
        pair = Pair(request.param, managers)
        for worker in (pair.caller, pair.server):
            await stack.enter_async_context(in_background(worker.run(managers.addresses["m1"])))
            await worker.connected.wait()
        yield pair


async def send_forever(stream, _subject=""):
    while True:
        await stream.send(FULL_FRAME)


async def receive_all(stream):
    frames = []
    while (frame := await stream.receive()) is not None:
        frames.append(frame)
    return frames


async def test_frames_arrive_whole_in_both_directions(pair):
    async def reverse(stream, subject):
        for frame in [subject.encode(), *reversed(await receive_all(stream))]:
            await stream.send(frame)

    frames = [b"", b"a", *[bytes([n]) * MAX_FRAME_BYTES for n in range(12)]]
    async with pair.open(reverse) as stream:
        for frame in frames:
            await stream.send(frame)
        await stream.end()
        assert await receive_all(stream) == [b"allowed", *reversed(frames)]


async def test_the_handlers_error_reaches_a_caller_that_is_still_sending(pair):
    async def fill_up(stream, _subject):
        await stream.receive()
        raise StorageFull("no space for \udcff", remedy="free some")

    with pytest.raises(StorageFull, match=r"no space for \\udcff") as raised:
        async with pair.open(fill_up) as stream:
            await send_forever(stream)
    assert raised.value.remedy == "free some"


async def test_data_that_precedes_an_error_is_delivered_first(pair):
    async def fail_late(stream, _subject):
        await stream.send(b"first")
        raise WrongState("late")

    async with pair.open(fail_late) as stream:
        assert await stream.receive() == b"first"
        with pytest.raises(WrongState, match="late"):
            await stream.receive()


@pytest.mark.parametrize(
    ("failure", "expected"), [(StorageFull("full"), StorageFull), (KeyError(), Unavailable)]
)
async def test_a_failed_caller_never_looks_like_a_complete_upload(pair, failure, expected):
    started, outcome = asyncio.Event(), asyncio.get_running_loop().create_future()

    async def upload(stream, _subject):
        started.set()
        try:
            outcome.set_result(await receive_all(stream))
        except SwarmPyError as error:
            outcome.set_result(error)

    with suppress(type(failure)):
        async with pair.open(upload) as stream:
            await stream.send(b"half")
            await started.wait()
            raise failure
    assert isinstance(await outcome, expected)


async def test_closing_early_stops_a_handler_that_is_sending(pair):
    stopped = asyncio.Event()

    async def download(stream, _subject):
        try:
            await send_forever(stream)
        finally:
            stopped.set()

    async with pair.open(download) as stream:
        assert await stream.receive() == FULL_FRAME
    await stopped.wait()


@pytest.mark.slow
async def test_a_slow_reader_holds_the_sender_back(pair):
    sent = 0

    async def download(stream, _subject):
        nonlocal sent
        while True:
            await stream.send(FULL_FRAME)
            sent += 1

    async with pair.open(download) as stream:
        for received in range(100):
            await stream.receive()
            await asyncio.sleep(0.005)
            assert sent - received < 50


@pytest.mark.parametrize("lost", ["server", "leader"])
async def test_a_lost_node_interrupts_the_stream(pair, lost):
    async def stall(stream, _subject):
        await stream.send(b"first")
        await asyncio.Event().wait()

    async with pair.open(stall) as stream:
        await stream.receive()
        if lost == "server":
            pair.server.stop.set()
        else:
            pair.managers.quorum.set_leader("m2")
        with pytest.raises(Unavailable):
            await stream.receive()


async def test_an_unknown_kind_is_refused(pair):
    with pytest.raises(WrongState, match="does not support test transfers"):
        async with pair.open(None) as stream:
            await stream.receive()


@pytest.mark.parametrize("pair", ["direct"], indirect=True)
async def test_the_leader_refuses_what_no_rule_allows(pair):
    with pytest.raises(PermissionDenied, match="node w1 may not open a test transfer of other"):
        await pair.open(send_forever, "other").__aenter__()
    with pytest.raises(PermissionDenied):
        await pair.caller.transfers.open("w2", "unlisted", "allowed").__aenter__()


@pytest.mark.parametrize("pair", ["direct"], indirect=True)
async def test_the_port_is_open_only_during_a_transfer(pair):
    assert not is_listening(pair.server.address)
    for _ in range(2):
        async with pair.open(send_forever) as stream:
            await stream.receive()
            assert is_listening(pair.server.address)
        while is_listening(pair.server.address):
            await asyncio.sleep(0.01)


@pytest.mark.parametrize(("caller", "expected"), [("w1", b"data"), ("w3", Unavailable)])
async def test_the_port_accepts_only_the_authorized_node(caller, expected):
    server, client = Worker("w2", reachable=True).port, Worker(caller, reachable=True).port
    served, opened = FramedStream("caller"), FramedStream("server")
    await served.send(b"data")
    with server.expect(TransferRequest(id="t1", caller_id="w1"), served) as offer:
        async with in_background(server.run()), client.connect(offer, "w2", opened):
            try:
                received = await opened.receive()
            except SwarmPyError as error:
                received = type(error)
    assert received == expected


async def test_a_port_that_is_in_use_is_reported_until_it_is_free(monkeypatch):
    monkeypatch.setattr("swarmpy.rpc.transfer_port.RETRY_S", 0.01)
    worker, errors = Worker("w2", reachable=True), asyncio.Queue()
    worker.port.on_error = errors.put_nowait
    request = TransferRequest(id="t1", caller_id="w1")
    async with in_background(worker.port.run()):
        with (
            socket.create_server(("127.0.0.1", int(worker.address.partition(":")[2]))),
            worker.port.expect(request, FramedStream("caller")) as offer,
        ):
            assert not offer.address
            assert "in use" in await errors.get()
        while await errors.get():
            pass
