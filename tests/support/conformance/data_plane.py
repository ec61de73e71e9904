"""Conformance suite for `interfaces.DataPlane`, as seen by a node's containers and clients."""

from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Protocol

from swarmpy.core.model.protocol import UDP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Vip, VirtualPort
from swarmpy.interfaces import DataPlane

TASKS = ("a", "b", "c")
NOBODY = ""
ASKED = 60
"""Requests per check. The chance of missing one of three tasks is below 1 in 10^10."""


class Held(Protocol):
    """A connection that stays open."""

    async def answers(self) -> str:
        """Send a request and return the name of the task that responds, or NOBODY."""

    async def close(self) -> None: ...


class Stage(Protocol):
    """Test fixture: a node with a running data plane, backend tasks and a client."""

    @property
    def plane(self) -> DataPlane: ...

    @property
    def port(self) -> int:
        """A free port on the node."""

    @property
    def virtual(self) -> Vip: ...

    def endpoint(self, task: str, protocol: str) -> Endpoint: ...

    def address(self, task: str) -> str:
        """Return the task's address on the network of `virtual`."""

    async def ask(self, protocol: str) -> str:
        """Connect a new client to the port and return the task that responds, or NOBODY."""

    async def hold(self, protocol: str) -> Held:
        """Return a client that has sent one request and keeps its source address and port."""

    async def ask_virtual(self, protocol: str, task: str) -> str:
        """Send a request from `task` to the VIP and return the task that responds, or NOBODY."""

    virtual_port: int
    """A port of the VIP that no task listens on."""
    target: int
    """The port that tasks listen on at their own address."""

    async def ask_port(self, protocol: str, task: str) -> str:
        """Send a request from `task` to `virtual_port`; return the responding task or NOBODY."""

    async def settled(self) -> None:
        """Wait until the installed table has taken full effect."""

    def taken(self, protocol: str) -> AbstractContextManager[None]:
        """Occupy the port, as another program would."""


type Promise = Callable[[Stage, str], Awaitable[None]]
"""A check that takes a stage and a protocol."""


def published(stage: Stage, protocol: str, *tasks: str) -> RoutingTable:
    endpoints = tuple(sorted(stage.endpoint(task, protocol) for task in tasks))
    return RoutingTable({Listener(protocol, stage.port): endpoints})


def virtual(stage: Stage, *tasks: str) -> RoutingTable:
    addresses = tuple(sorted(stage.address(task) for task in tasks))
    return RoutingTable(virtual={stage.virtual: addresses}, own=frozenset(addresses))


async def install(stage: Stage, protocol: str, table: RoutingTable) -> None:
    """Install a table and wait until it applies to new clients.

    A new UDP client may reuse the source port of an earlier one, whose flow is only released a
    moment after the installation.
    """
    await stage.plane.install(table)
    if protocol == UDP:
        await stage.settled()


async def met(stage: Stage, protocol: str) -> set[str]:
    """Return the set of tasks that respond on the port."""
    return {await stage.ask(protocol) for _ in range(ASKED)}


async def new_clients_are_spread_over_all_endpoints(stage: Stage, protocol: str) -> None:
    assert not await stage.plane.install(published(stage, protocol, *TASKS))
    spread = Counter([await stage.ask(protocol) for _ in range(ASKED)])
    assert spread.keys() == set(TASKS)
    assert max(spread.values()) <= ASKED * 2 // 3


async def who_stands_there_more_often_gets_more(stage: Stage, protocol: str) -> None:
    # While the previous connection to "a" is still closing, a balancer that picks the less loaded
    # of two gives "b" twice its share. These numbers keep both false results below 1 in 10^6.
    await install(stage, protocol, published(stage, protocol, *"aaaaaab"))
    responders = Counter([await stage.ask(protocol) for _ in range(2 * ASKED)])
    assert responders["a"] > responders["b"] > 0


async def who_left_is_asked_no_more_and_who_came_is(stage: Stage, protocol: str) -> None:
    await install(stage, protocol, published(stage, protocol, "a", "b"))
    assert await met(stage, protocol) == {"a", "b"}
    await install(stage, protocol, published(stage, protocol, "b", "c"))
    assert await met(stage, protocol) == {"b", "c"}
    await install(stage, protocol, published(stage, protocol, "c"))
    assert await met(stage, protocol) == {"c"}


async def nobody_answers_where_nobody_stands_behind(stage: Stage, protocol: str) -> None:
    assert await stage.ask(protocol) == NOBODY
    await install(stage, protocol, published(stage, protocol))
    assert await stage.ask(protocol) == NOBODY
    await install(stage, protocol, published(stage, protocol, "a"))
    assert await stage.ask(protocol) == "a"
    await install(stage, protocol, published(stage, protocol))
    assert await stage.ask(protocol) == NOBODY
    await install(stage, protocol, published(stage, protocol, "b"))
    assert await stage.ask(protocol) == "b"
    await install(stage, protocol, RoutingTable())
    assert await stage.ask(protocol) == NOBODY


async def what_is_open_goes_on_while_its_task_is_there(stage: Stage, protocol: str) -> None:
    await install(stage, protocol, published(stage, protocol, "a"))
    connection = await stage.hold(protocol)
    assert await connection.answers() == "a"
    await install(stage, protocol, published(stage, protocol, "a", "b"))
    assert await connection.answers() == "a"
    await connection.close()


async def the_same_table_again_changes_nothing(stage: Stage, protocol: str) -> None:
    for _ in range(2):
        assert not await stage.plane.install(published(stage, protocol, "a", "b"))
    assert await met(stage, protocol) == {"a", "b"}


async def a_connection_goes_on_when_its_task_leaves(stage: Stage, protocol: str) -> None:
    if protocol == UDP:
        return
    await install(stage, protocol, published(stage, protocol, "a"))
    connection = await stage.hold(protocol)
    for table in (published(stage, protocol, "b"), RoutingTable()):
        await install(stage, protocol, table)
        assert await connection.answers() == "a"
    await connection.close()


async def a_client_that_sends_datagrams_finds_another_task(stage: Stage, protocol: str) -> None:
    if protocol != UDP:
        return
    await install(stage, protocol, published(stage, protocol, "a"))
    connection = await stage.hold(protocol)
    await stage.plane.install(published(stage, protocol, "b"))
    await stage.settled()
    assert await connection.answers() == "b"
    await connection.close()


async def a_client_may_meet_the_same_task_each_time(stage: Stage, protocol: str) -> None:
    all_tasks = published(stage, protocol, *TASKS)
    sticky = replace(all_tasks, by_client=frozenset(all_tasks.endpoints))
    await install(stage, protocol, sticky)
    (chosen,) = await met(stage, protocol)
    other = next(task for task in TASKS if task != chosen)
    fewer = published(stage, protocol, *(task for task in TASKS if task != other))
    await install(stage, protocol, replace(sticky, endpoints=fewer.endpoints))
    assert await met(stage, protocol) == {chosen}, "removing another task must not move it"
    rest = published(stage, protocol, *(task for task in TASKS if task != chosen))
    await install(stage, protocol, replace(sticky, endpoints=rest.endpoints))
    assert len(await met(stage, protocol) - {chosen}) == 1


async def a_port_that_another_program_has_is_named(stage: Stage, protocol: str) -> None:
    with stage.taken(protocol):
        closed = await stage.plane.install(published(stage, protocol, "a"))
        assert closed.keys() == {(protocol, stage.port)}
        assert f"port {stage.port}/{protocol} is in use" in closed[protocol, stage.port]
        assert await stage.ask(protocol) == NOBODY, "the other program must keep its port"
    assert not await stage.plane.install(published(stage, protocol, "a"))
    assert await stage.ask(protocol) == "a"


PROMISES: tuple[Promise, ...] = (
    new_clients_are_spread_over_all_endpoints,
    who_stands_there_more_often_gets_more,
    who_left_is_asked_no_more_and_who_came_is,
    nobody_answers_where_nobody_stands_behind,
    what_is_open_goes_on_while_its_task_is_there,
    the_same_table_again_changes_nothing,
    a_connection_goes_on_when_its_task_leaves,
    a_client_that_sends_datagrams_finds_another_task,
    a_client_may_meet_the_same_task_each_time,
    a_port_that_another_program_has_is_named,
)


async def a_virtual_address_leads_to_all_tasks(stage: Stage, protocol: str) -> None:
    await install(stage, protocol, virtual(stage, "a", "b"))
    responders = {await stage.ask_virtual(protocol, "c") for _ in range(ASKED)}
    assert responders == {"a", "b"}


async def a_virtual_address_follows_the_tasks(stage: Stage, protocol: str) -> None:
    await install(stage, protocol, virtual(stage, "a"))
    assert await stage.ask_virtual(protocol, "c") == "a"
    await install(stage, protocol, virtual(stage))
    assert await stage.ask_virtual(protocol, "c") == NOBODY
    await install(stage, protocol, virtual(stage, "b"))
    assert await stage.ask_virtual(protocol, "c") == "b"
    await install(stage, protocol, RoutingTable())
    assert await stage.ask_virtual(protocol, "c") == NOBODY


async def a_task_reaches_itself_by_its_virtual_address(stage: Stage, protocol: str) -> None:
    await stage.plane.install(virtual(stage, "a"))
    await stage.settled()
    assert await stage.ask_virtual(protocol, "a") == "a"


async def a_port_of_an_address_leads_to_the_ports_that_it_should(
    stage: Stage, protocol: str
) -> None:
    port = VirtualPort(stage.virtual.address, Listener(protocol, stage.virtual_port))
    no_backends = RoutingTable(virtual={stage.virtual: ()}, own=frozenset({stage.address("a")}))
    await install(stage, protocol, no_backends)
    assert await stage.ask_port(protocol, "c") == NOBODY
    for tasks in (("a", "b"), ("b",), ("a",)):
        backends = tuple((stage.address(task), stage.target) for task in tasks)
        await install(stage, protocol, replace(no_backends, ports={port: backends}))
        assert {await stage.ask_port(protocol, "c") for _ in range(ASKED // 2)} == set(tasks)
    assert await stage.ask_virtual(protocol, "c") == NOBODY, "other ports must not be forwarded"
    await stage.settled()
    assert await stage.ask_port(protocol, "a") == "a"
    await install(stage, protocol, no_backends)
    assert await stage.ask_port(protocol, "c") == NOBODY


VIRTUAL_PROMISES: tuple[Promise, ...] = (
    a_virtual_address_leads_to_all_tasks,
    a_virtual_address_follows_the_tasks,
    a_task_reaches_itself_by_its_virtual_address,
    a_port_of_an_address_leads_to_the_ports_that_it_should,
)
"""Additional checks for data planes that support VIPs."""
