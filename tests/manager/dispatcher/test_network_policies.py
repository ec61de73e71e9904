"""Network policies are recompiled incrementally."""

import random
from collections.abc import Mapping

import pytest

from swarmpy.core.model.labels import selects
from swarmpy.manager.dispatcher.network_policies import NetworkPolicyCache
from swarmpy.pb.objects_pb2 import NetworkPolicy, Service, Stack, Task
from swarmpy.pb.specs_pb2 import (
    LabelSelector,
    NetworkPolicySpec,
    PolicyPeer,
    PolicyPort,
    PolicyRule,
)
from swarmpy.pb.types_pb2 import PortConfig
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange

STACKS = 10


def stack(number: int, team: str = "red") -> Stack:
    return Stack(id=f"s{number}", name=f"stack{number}", labels={"team": team})


def task(number: int, app: str = "web") -> Task:
    row = Task(id=f"t{number}", service_id=f"v{number % STACKS}")
    row.ports.append(PortConfig(name="http", target=8000 + number % 3))
    row.spec.labels["app"] = app
    row.addresses.add(
        network_id=f"n{number % STACKS}", address=f"10.5.{number >> 8}.{number & 255}"
    )
    return row


def policy(number: int, *peers: PolicyPeer, port: str = "") -> NetworkPolicy:
    ports = [PolicyPort(name=port)] if port else []
    rule = PolicyRule(peers=peers, ports=ports)
    spec = NetworkPolicySpec(limits_ingress=True, limits_egress=True, ingress=[rule], egress=[rule])
    return NetworkPolicy(id=f"n{number}", stack_id=f"s{number % STACKS}", spec=spec)


def change(view: View, table: str, row_id: str, new: object) -> RowChange:
    rows = view.table(table)
    old = rows.find(row_id)
    rows.drop(row_id) if new is None else rows.put(row_id, new)
    return RowChange(table, row_id, old, new)


def swarm(tasks: int) -> View:
    view = View()
    for number in range(STACKS):
        view.stacks.put(f"s{number}", stack(number))
        view.services.put(f"v{number}", Service(id=f"v{number}", stack_id=f"s{number}"))
        view.network_policies.put(f"n{number}", policy(number, PolicyPeer(tasks=LabelSelector())))
    for number in range(tasks):
        view.tasks.put(f"t{number}", task(number))
    return view


@pytest.mark.parametrize("tasks", [STACKS, 10 * STACKS])
def test_a_new_task_recompiles_only_its_stacks_policy(
    tasks: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    view, cache = swarm(tasks), NetworkPolicyCache()
    cache.update(view, [Commit(1, resync=True)])
    evaluated: list[LabelSelector] = []

    def counted(selector: LabelSelector, labels: Mapping[str, str]) -> bool:
        evaluated.append(selector)
        return selects(selector, labels)

    monkeypatch.setattr("swarmpy.core.network.policy.selects", counted)
    row_change = change(view, "tasks", "new", task(STACKS * 50))
    assert cache.update(view, [Commit(2, (row_change,))]) == {"n0"}
    assert 0 < len(evaluated) < 10


PEERS = (
    PolicyPeer(tasks=LabelSelector(labels={"app": "db"})),
    PolicyPeer(stacks=LabelSelector(labels={"team": "blue"})),
    PolicyPeer(subnet="10.5.0.0/25"),
)


def random_change(rng: random.Random, view: View) -> RowChange:
    """Change a task, a policy or a stack."""
    table = rng.choice(["tasks", "network_policies", "stacks"])
    number = rng.randrange(80 if table == "tasks" else STACKS)
    if table == "stacks":
        return change(view, table, f"s{number}", stack(number, rng.choice(["red", "blue"])))
    row_id = f"{table[0]}{number}"
    if row_id in view.table(table):
        return change(view, table, row_id, None)
    if table == "tasks":
        return change(view, table, row_id, task(number, rng.choice(["web", "db"])))
    peers = rng.sample(PEERS, rng.randrange(3))
    return change(view, table, row_id, policy(number, *peers, port=rng.choice(["", "http"])))


@pytest.mark.slow
def test_incremental_updates_match_a_full_recompilation() -> None:
    rng, view, incremental = random.Random(7), swarm(60), NetworkPolicyCache()
    incremental.update(view, [Commit(1, resync=True)])
    for index in range(150):
        row_change = random_change(rng, view)
        incremental.update(view, [Commit(index, (row_change,))])
        fresh = NetworkPolicyCache()
        fresh.update(view, [Commit(index, resync=True)])
        everywhere = {held.address.split("/")[0] for row in view.tasks for held in row.addresses}
        compiled = {entry.id: entry for entry in incremental.selecting(everywhere)}
        assert compiled, "no policy selects any task"
        assert compiled == {entry.id: entry for entry in fresh.selecting(everywhere)}, (
            index,
            row_change,
        )
