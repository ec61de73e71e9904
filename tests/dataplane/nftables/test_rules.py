"""The generated nft commands, checked with a small interpreter instead of a kernel."""

import re
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, Vip, VirtualPort
from swarmpy.dataplane.nftables.balancing import DRAWS
from swarmpy.dataplane.nftables.desired import Hop, Rules, RulesBuilder, changed_entries
from swarmpy.dataplane.nftables.rules import changes, full_ruleset
from swarmpy.dataplane.nftables.skeleton import Options, skeleton

pytestmark = pytest.mark.slow

Table = dict[str, dict[str, str]]
"""Set or map -> key -> value; and "chain NAME" -> position -> rule."""

ADDRESSES = st.sampled_from(["10.5.0.1", "10.5.0.2", "10.6.0.3"])
RULES = st.builds(
    Rules,
    st.dictionaries(
        st.builds(Listener, st.sampled_from(list(PROTOCOLS)), st.integers(1, 3)),
        st.sets(st.builds(Hop, ADDRESSES, st.integers(80, 82), st.booleans()), min_size=1)
        .map(sorted)
        .map(tuple),
    ),
    st.dictionaries(
        st.sampled_from(
            [Vip(f"10.{net}.0.{n}", f"10.{net}.0.0/24") for net in (5, 6) for n in (98, 99)]
        ),
        st.sets(ADDRESSES).map(sorted).map(tuple),
    ),
    st.frozensets(ADDRESSES),
    st.dictionaries(
        st.builds(
            VirtualPort,
            st.just("10.5.0.97"),
            st.builds(Listener, st.sampled_from(list(PROTOCOLS)), st.integers(1, 3)),
        ),
        st.sets(st.tuples(ADDRESSES, st.integers(80, 82)), min_size=1).map(sorted).map(tuple),
    ),
)


def interpret(commands: str, table: Table) -> Table:
    """Apply commands to a table. Anything that nft would reject fails an assertion."""
    for line in commands.splitlines():
        verb, kind, _, _, *rest = line.split(" ", 5)
        if kind == "table":
            table = {} if verb == "delete" else table
        elif kind in {"map", "set"}:
            table[rest[0]] = {}
        elif kind == "element":
            _change(verb, table[rest[0]], rest[1])
        elif kind == "chain":
            _change_chain(verb, f"chain {rest[0]}", table)
        else:
            rules = table[f"chain {rest[0]}"]
            rules[str(len(rules))] = rest[1]
    for name, elements in table.items():
        for value in elements.values():
            for target in re.findall(r"goto (\S+)", value):
                assert f"chain {target}" in table, f"{name} refers to a missing chain"
    return table


def _change(verb: str, elements: dict[str, str], listed: str) -> None:
    for element in listed.strip("{} ").split(", "):
        key, _, value = element.partition(" : ")
        if verb == "delete":
            assert key in elements, f"{key} does not exist"
            del elements[key]
        else:
            assert elements.get(key, value) == value, f"{key} already exists"
            elements[key] = value


def _change_chain(verb: str, name: str, table: Table) -> None:
    if verb == "delete":
        del table[name]
    elif verb == "flush":
        table[name] = {}
    else:
        table.setdefault(name, {})


def elements(table: Table) -> Table:
    """Return a table without its load-balancing chains, which may be left unreferenced."""
    counted = re.compile(r"chain (virtual|virtual_ports|published)/\d+")
    return {name: contents for name, contents in table.items() if not counted.fullmatch(name)}


def between(old: Rules, new: Rules) -> str:
    return changes(old, new, changed_entries(old, new))


@given(RULES, RULES)
def test_incremental_changes_match_a_full_rewrite(old: Rules, new: Rules) -> None:
    before = interpret(full_ruleset(old, Options()), {})
    assert elements(interpret(between(old, new), before)) == elements(
        interpret(full_ruleset(new, Options()), {})
    )


@given(RULES)
def test_equal_rules_need_no_commands(rules: Rules) -> None:
    assert between(rules, rules) == ""


@given(RULES)
def test_every_task_has_its_slot(rules: Rules) -> None:
    table = interpret(full_ruleset(rules, Options()), {})
    for listener, hops in rules.published.items():
        key = f"{listener.protocol} . {listener.port}"
        assert (
            table["published"][key]
            == f"goto published/{DRAWS if len(hops) <= DRAWS else 2 * DRAWS}"
        )
        slots = [f"{listener.port} . {n}" for n in range(len(hops))]
        found = [table[f"{listener.protocol}_hops"][slot] for slot in slots]
        assert found == [f"{hop.address} . {hop.port}" for hop in hops]
    for virtual, tasks in rules.virtual.items():
        assert virtual.address in table["virtual_addresses"]
        assert (virtual.address in table["virtual"]) is bool(tasks)
        slots = [f"{virtual.address} . {n}" for n in range(len(tasks))]
        assert tuple(table["tasks"][slot] for slot in slots) == tasks


@given(st.integers(0, 3 * DRAWS), st.integers(1, 3 * DRAWS))
def test_all_tasks_are_equally_likely_and_one_is_always_picked(before: int, count: int) -> None:
    vip = Vip("10.5.0.99", "10.5.0.0/24")
    old, new = (
        Rules(virtual={vip: tuple(f"10.5.0.{n}" for n in range(size))}) for size in (before, count)
    )
    table = interpret(between(old, new), interpret(full_ruleset(old, Options()), {}))
    chain = table[table["virtual"][vip.address].replace("goto", "chain")]
    chances = [Fraction()] * count
    for slots in map(int, re.findall(r"random mod (\d+)", " ".join(chain.values()))):
        each = (Fraction(1) - sum(chances)) / slots
        chances = [had + each * (slot < slots) for slot, had in enumerate(chances)]
    assert chances == [Fraction(1, len(table["tasks"]))] * count


def test_a_change_touches_only_the_changed_elements() -> None:
    many = {
        Vip(f"10.5.{n // 200}.{n % 200}", "10.5.0.0/16"): ("10.5.250.1", "10.5.250.2")
        for n in range(1000)
    }
    vip = Vip("10.5.0.7", "10.5.0.0/16")
    commands = between(Rules(virtual=many), Rules(virtual={**many, vip: ("10.5.250.1",)}))
    assert commands == "delete element ip swarmpy tasks { 10.5.0.7 . 1 }\n"
    replaced = Rules(virtual={**many, vip: ("10.5.250.1", "10.5.250.3")})
    assert between(Rules(virtual=many), replaced).splitlines() == [
        "delete element ip swarmpy tasks { 10.5.0.7 . 1 }",
        "add element ip swarmpy tasks { 10.5.0.7 . 1 : 10.5.250.3 }",
    ]


def test_local_tasks_are_reached_directly_and_remote_ones_through_their_node() -> None:
    local = Endpoint("192.0.2.1", 32768, "a", is_local=True, address="172.17.0.2", target=80)
    process = Endpoint("192.0.2.1", 40000, "b", is_local=True)
    remote = Endpoint("192.0.2.2", 32768, "c")
    lost = Endpoint("2001:db8::2", 1, "d")
    web, dead = Listener("tcp", 80), Listener("tcp", 81)
    rules = RulesBuilder()(
        RoutingTable(
            {web: (local, process, remote, lost), dead: (lost,)}, own=frozenset({"10.5.0.1"})
        ),
    )
    assert rules.published == {
        web: (
            Hop("172.17.0.2", 80, is_local=True),
            Hop("192.0.2.1", 40000, is_local=False),
            Hop("192.0.2.2", 32768, is_local=False),
        )
    }
    assert rules.own == {"10.5.0.1", "172.17.0.2"}


def test_ports_can_be_published_on_one_address_only() -> None:
    assert any("ip daddr 192.0.2.7 meta" in line for line in skeleton(Options("192.0.2.7")))
    assert not any("fib daddr type local" in line for line in skeleton(Options("192.0.2.7")))


def test_vip_traffic_is_masqueraded_without_bridge_netfilter() -> None:
    masquerade = [line for line in skeleton(Options(bridged=False)) if line.endswith("masquerade")]
    assert len(masquerade) == 1 + sum(
        line.endswith("masquerade") for line in skeleton(Options(bridged=True))
    )


def test_an_ipv6_published_address_leaves_published_ports_to_the_mesh_router() -> None:
    commands = "\n".join(skeleton(Options("fd00::5")))
    assert "fd00::5" not in commands
    assert "@published" not in commands
    assert "jump networks" in commands
