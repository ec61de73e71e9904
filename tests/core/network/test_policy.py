"""How network policies compile to addresses and ports."""

from typing import Any

import pytest

from swarmpy.core.network.policy import (
    PolicyIndex,
    compile_policy,
    depends_on,
    is_policy_subject,
    restricted_services,
)
from swarmpy.pb.dispatcher_pb2 import Opening, OpenPort
from swarmpy.pb.objects_pb2 import NetworkPolicy, Service, Stack, Task
from swarmpy.pb.specs_pb2 import (
    LabelSelector,
    NetworkPolicySpec,
    PolicyPeer,
    PolicyPort,
    PolicyRule,
)
from swarmpy.pb.types_pb2 import PROTOCOL_UDP, TASK_STATE_FAILED, TASK_STATE_PENDING, PortConfig

SHOP = Stack(id="s", name="shop")
BLOG = Stack(id="b", name="blog", labels={"team": "red"})


def a_task(number: int, app: str, http: int = 8080) -> Task:
    task = Task(id=f"t{number}", ports=[PortConfig(name="http", target=http)])
    task.spec.labels["app"] = app
    task.addresses.add(network_id="n", address=f"10.5.0.{number}/24")
    return task


ALL_TASKS = PolicyIndex()
for one in (a_task(1, "web"), a_task(2, "web", http=9090), a_task(8, "db")):
    ALL_TASKS.add(one, SHOP)
ALL_TASKS.add(a_task(20, "web"), BLOG)
ALL_TASKS.add(a_task(33, "web"), None)


def selector(**labels: str) -> LabelSelector:
    return LabelSelector(labels=labels)


def subnet_without(subnet: str, exception: str) -> PolicyPeer:
    peer = PolicyPeer(subnet=subnet)
    getattr(peer, "except").append(exception)  # a Python keyword
    return peer


def ingress(*peers: PolicyPeer, ports: Any = ()) -> list[Opening]:
    rule = PolicyRule(peers=peers, ports=ports)
    spec = NetworkPolicySpec(tasks=selector(app="web"), limits_ingress=True, ingress=[rule])
    return list(compile_policy(NetworkPolicy(stack_id="s", spec=spec), ALL_TASKS).ingress)


@pytest.mark.parametrize(
    ("peer", "expected"),
    [
        (PolicyPeer(tasks=selector(app="db")), ["10.5.0.8/32"]),
        (PolicyPeer(tasks=selector()), ["10.5.0.1/32", "10.5.0.2/32", "10.5.0.8/32"]),
        (PolicyPeer(stacks=selector(team="red")), ["10.5.0.20/32"]),
        (
            PolicyPeer(stacks=selector(**{"kubernetes.io/metadata.name": "blog"})),
            ["10.5.0.20/32"],
        ),
        (subnet_without("10.0.0.0/30", "10.0.0.2/31"), ["10.0.0.0/31"]),
    ],
    ids=["labels", "whole-stack", "other-stacks", "by-name", "subnet"],
)
def test_peers_are_addresses(peer: PolicyPeer, expected: list[str]) -> None:
    assert ingress(peer) == [Opening(subnets=expected)]


def test_no_peers_allows_all_and_unmatched_peers_allow_none() -> None:
    assert ingress() == [Opening(subnets=["0.0.0.0/0"])]
    assert ingress(PolicyPeer(tasks=selector(app="none"))) == []


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        (PolicyPort(port=80), [OpenPort(first=80, last=80)]),
        (PolicyPort(port=80, last_port=90), [OpenPort(first=80, last=90)]),
        (
            PolicyPort(protocol=PROTOCOL_UDP),
            [OpenPort(protocol=PROTOCOL_UDP, first=0, last=65535)],
        ),
        (
            PolicyPort(name="http"),
            [OpenPort(first=8080, last=8080), OpenPort(first=9090, last=9090)],
        ),
    ],
    ids=["one", "range", "all", "named"],
)
def test_ports_refer_to_the_destination_tasks(port: PolicyPort, expected: list[OpenPort]) -> None:
    assert ingress(ports=[port]) == [Opening(subnets=["0.0.0.0/0"], ports=expected)]


def test_an_unknown_named_port_allows_nothing() -> None:
    assert ingress(ports=[PolicyPort(name="admin")]) == []


def test_a_policy_applies_to_tasks_of_its_own_stack() -> None:
    spec = NetworkPolicySpec(limits_egress=True)
    guard = compile_policy(NetworkPolicy(stack_id="b", spec=spec), ALL_TASKS)
    assert list(guard.addresses) == ["10.5.0.20"]
    assert guard.limits_egress
    assert not guard.limits_ingress


def test_services_selected_by_an_ingress_policy_are_restricted() -> None:
    services = [Service(id=app, stack_id="s") for app in ("web", "db")]
    for service in services:
        service.spec.task.labels["app"] = service.id
    spec = NetworkPolicySpec(tasks=selector(app="web"), limits_ingress=True)
    assert [*restricted_services([NetworkPolicy(stack_id="s", spec=spec)], services)] == ["web"]
    assert not [*restricted_services([NetworkPolicy(stack_id="b", spec=spec)], services)]
    spec.limits_ingress = False
    assert not [*restricted_services([NetworkPolicy(stack_id="s", spec=spec)], services)]


def test_a_policy_applies_from_before_a_task_starts_until_it_exits() -> None:
    task = a_task(1, "web")
    task.status.state = TASK_STATE_PENDING
    assert is_policy_subject(task)
    task.status.state = TASK_STATE_FAILED
    assert not is_policy_subject(task)


@pytest.mark.parametrize(
    ("rule", "seen"),
    [
        (PolicyRule(), {"web"}),
        (PolicyRule(ports=[PolicyPort(port=80)]), {"web"}),
        (PolicyRule(ports=[PolicyPort(name="http")]), {"web", "db", "blog", ""}),
        (PolicyRule(peers=[PolicyPeer(tasks=selector(app="db"))]), {"web", "db"}),
        (PolicyRule(peers=[PolicyPeer(stacks=selector(team="red"))]), {"web", "blog"}),
    ],
    ids=["any-peer", "any-peer-port", "any-peer-named-port", "peers", "other-stacks"],
)
def test_a_policy_depends_only_on_the_groups_it_needs(rule: PolicyRule, seen: set[str]) -> None:
    spec = NetworkPolicySpec(tasks=selector(app="web"), limits_egress=True, egress=[rule])
    policy = NetworkPolicy(stack_id="s", spec=spec)
    names = {"s": "", "b": "blog", "": ""}
    found = {
        names[group.stack_id] or (group.labels["app"] if group.stack_id else "")
        for group in ALL_TASKS
        if depends_on(policy, group)
    }
    assert found == seen
