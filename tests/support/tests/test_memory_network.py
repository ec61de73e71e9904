import asyncio
import random
from collections.abc import Awaitable, Callable

import pytest

from tests.support.fakes.network.connection import Socket
from tests.support.fakes.network.memory_network import (
    CONNECT_TIMEOUT_S,
    DETECTION_S,
    ConnectFailed,
    MemoryNetwork,
)
from tests.support.fakes.virtual_loop import run

Story = list[tuple[str, float]]


class ConnectedPair:
    """A network with hosts a and b, a connection from a to b, and the messages b received."""

    def __init__(self, rng: random.Random) -> None:
        self.network = MemoryNetwork(rng)
        self.network.add_host("a")
        self.network.add_host("b")
        self.received: list[object] = []
        self.closed_s: dict[str, float] = {}
        self.a: Socket
        self.b: Socket

    async def open(self) -> None:
        def accept(socket: Socket) -> None:
            self.b = socket
            socket.on_message = self.received.append
            socket.on_close = lambda: self._closed("b")

        self.network.listen("b:1", accept)
        self.a = await self.network.connect("a", "b:1")
        self.a.on_close = lambda: self._closed("a")

    def _closed(self, end: str) -> None:
        self.closed_s[end] = asyncio.get_running_loop().time()


def run_connected(test: Callable[[ConnectedPair], Awaitable[None]], seed: int = 1) -> None:
    async def main(rng: random.Random) -> None:
        pair = ConnectedPair(rng)
        await pair.open()
        await test(pair)

    run(main, seed)


@pytest.mark.parametrize("loss", [0.0, 0.5])
def test_all_messages_arrive_in_order_despite_packet_loss(loss: float) -> None:
    async def test(pair: ConnectedPair) -> None:
        pair.network.lose("a", "b", loss)
        for n in range(100):
            pair.a.send(n)
        await asyncio.sleep(60)
        assert pair.received == list(range(100))

    run_connected(test)


def test_a_slow_link_delays_and_a_healed_one_does_not() -> None:
    async def test(pair: ConnectedPair) -> None:
        pair.network.slow("a", "b", 2.0)
        pair.a.send("slow")
        await asyncio.sleep(1.9)
        assert pair.received == []
        await asyncio.sleep(0.2)
        assert pair.received == ["slow"]
        pair.network.heal()
        pair.a.send("fast")
        await asyncio.sleep(0.1)
        assert pair.received == ["slow", "fast"]

    run_connected(test)


def test_messages_held_by_a_short_partition_arrive_when_it_heals() -> None:
    async def test(pair: ConnectedPair) -> None:
        pair.network.partition("a", "b")
        pair.a.send("held")
        await asyncio.sleep(DETECTION_S - 1)
        assert pair.received == []
        pair.network.heal()
        await asyncio.sleep(60)
        assert (pair.received, pair.closed_s) == (["held"], {})

    run_connected(test)


@pytest.mark.parametrize("one_way", [False, True])
def test_a_long_partition_breaks_the_connection_on_both_sides(one_way: bool) -> None:
    async def test(pair: ConnectedPair) -> None:
        cut_s = asyncio.get_running_loop().time()
        pair.network.partition("a", "b", one_way=one_way)
        await asyncio.sleep(60)
        assert pair.closed_s == {"a": cut_s + DETECTION_S, "b": cut_s + DETECTION_S}
        assert not pair.a.send("too late")

    run_connected(test)


def test_a_one_way_partition_does_not_block_the_other_direction() -> None:
    async def test(pair: ConnectedPair) -> None:
        pair.network.partition("b", "a", one_way=True)
        pair.a.send("passes")
        await asyncio.sleep(1)
        assert pair.received == ["passes"]

    run_connected(test)


def test_a_closed_connection_delivers_what_was_sent_before() -> None:
    async def test(pair: ConnectedPair) -> None:
        pair.a.send("last words")
        pair.a.close()
        await asyncio.sleep(1)
        assert pair.received == ["last words"]
        assert list(pair.closed_s) == ["b"]

    run_connected(test)


def test_a_crashed_host_is_detected_by_keepalive() -> None:
    async def test(pair: ConnectedPair) -> None:
        crashed_s = asyncio.get_running_loop().time()
        pair.network.crash("b")
        await asyncio.sleep(60)
        assert pair.closed_s == {"a": crashed_s + DETECTION_S}

    run_connected(test)


def test_a_restarted_host_resets_its_old_connections() -> None:
    async def test(pair: ConnectedPair) -> None:
        crashed_s = asyncio.get_running_loop().time()
        pair.network.crash("b")
        await asyncio.sleep(1)
        pair.network.restart("b")
        await asyncio.sleep(60)
        assert crashed_s + 1 < pair.closed_s["a"] < crashed_s + 1.1
        with pytest.raises(ConnectFailed, match="refused"):
            await pair.network.connect("a", "b:1")

    run_connected(test)


def test_connecting_through_a_partition_times_out() -> None:
    async def test(pair: ConnectedPair) -> None:
        started_s = asyncio.get_running_loop().time()
        pair.network.partition("a", "b")
        with pytest.raises(ConnectFailed, match="timed out"):
            await pair.network.connect("a", "b:1")
        assert asyncio.get_running_loop().time() == started_s + CONNECT_TIMEOUT_S

    run_connected(test)


def test_two_listeners_cannot_share_an_address() -> None:
    async def test(pair: ConnectedPair) -> None:
        with pytest.raises(OSError, match="in use"):
            pair.network.listen("b:1", lambda _socket: None)

    run_connected(test)
