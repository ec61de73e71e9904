"""The desired IPVS services, and the steps to reach them."""

from __future__ import annotations

from dataclasses import replace

from swarmpy.core.network.routing import Listener, Virtual, VirtualPort
from swarmpy.core.network.session_affinity import by_client
from swarmpy.dataplane.ipvs.chains import CHAIN, chains
from swarmpy.dataplane.ipvs.services import Front, Service, Step, steps, wanted
from swarmpy.dataplane.nftables.wanted import Hop, Rules

WEB, DNS = Listener("tcp", 80), Listener("udp", 53)
A, B = ("10.5.0.1", 8080), ("10.5.0.2", 8080)
HOPS = (Hop(*A, is_own=True), Hop(*B, is_own=True))
NETWORK = "10.5.0.0/24"
FRONT = Front("192.0.2.1", WEB)


def test_each_port_is_a_service_on_each_address() -> None:
    found = wanted(Rules({WEB: HOPS, DNS: by_client(HOPS)}), ["192.0.2.1", "10.0.0.1"])
    assert len(found) == 4
    assert found[FRONT] == Service("wrr", {A: 1, B: 1}, {})
    assert found[Front("10.0.0.1", DNS)].scheduler == "mh"


def test_vips_use_marks_and_external_ports_need_a_local_address() -> None:
    virtual = {Virtual("10.5.0.99", NETWORK): ("10.5.0.1",), Virtual("10.5.0.98", NETWORK): ()}
    outside = {
        VirtualPort(address, WEB): (A,) for address in ("10.5.0.98", "192.0.2.1", "10.9.9.9")
    }
    rules = Rules(virtual=virtual, ports=outside, external=frozenset({"192.0.2.1", "10.9.9.9"}))
    assert wanted(rules, ["192.0.2.1"], "lc") == {
        Front("10.5.0.99"): Service("lc", {("10.5.0.1", 0): 1}, {}),
        Front("10.5.0.98", WEB): Service("lc", {A: 1}, {}),
        FRONT: Service("lc", {A: 1}, {}),
    }


def test_only_existing_vip_ports_are_allowed_and_only_from_their_network() -> None:
    virtual = {Virtual("10.5.0.99", NETWORK): ("10.5.0.1",), Virtual("10.5.0.98", NETWORK): ()}
    text = chains(Rules(virtual=virtual, ports={VirtualPort("10.5.0.98", WEB): (A,)}))
    marks, lets_in = (part.splitlines() for part in text.split("*filter"))
    assert [line for line in marks if "-A" in line] == [
        f"-A {CHAIN} -s {NETWORK} -d 10.5.0.99 -j MARK --set-mark 168099939"
    ]
    assert [line.split(maxsplit=2)[2] for line in lets_in if "RETURN" in line] == [
        f"-s {NETWORK} -d 10.5.0.99 -j RETURN",
        f"-s {NETWORK} -d 10.5.0.98 -p tcp --dport 80 -j RETURN",
    ]
    assert sum("REJECT" in line for line in lets_in) == 6


def test_an_unchanged_service_needs_no_steps() -> None:
    service = Service("rr", {A: 1, B: 1}, {A: 5, B: 0})
    assert not list(steps({FRONT: service}, {FRONT: replace(service, open={})}))


def test_repeated_endpoints_become_weights() -> None:
    new = wanted(Rules({WEB: (HOPS[0], *[HOPS[1]] * 3)}), ["192.0.2.1"])
    assert new == {FRONT: Service("wrr", {A: 1, B: 3}, {})}
    before = {FRONT: Service("wrr", {A: 1, B: 1}, {A: 0, B: 5})}
    assert list(steps(before, new)) == [Step("set", FRONT, back=B, weight=3)]


def test_a_removed_destination_is_drained_with_weight_zero() -> None:
    new = {FRONT: Service("rr", {B: 1}, {})}
    busy = Service("rr", {A: 1, B: 1}, {A: 1, B: 0})
    assert list(steps({FRONT: busy}, new)) == [Step("set", FRONT, back=A, weight=0)]
    waiting = Service("rr", {A: 0, B: 1}, {A: 1, B: 0})
    assert not list(steps({FRONT: waiting}, new))
    over = Service("rr", {A: 0, B: 1}, {A: 0, B: 0})
    assert list(steps({FRONT: over}, new)) == [Step("del", FRONT, back=A)]
    assert list(steps({FRONT: over}, {FRONT: Service("rr", {A: 1, B: 1}, {})})) == [
        Step("set", FRONT, back=A)
    ]


def test_a_service_is_deleted_after_its_last_connection() -> None:
    busy = Service("rr", {A: 0}, {A: 1})
    assert not list(steps({FRONT: busy}, {}))
    gone = [Step("del", FRONT, back=A), Step("del", FRONT)]
    assert list(steps({FRONT: replace(busy, open={A: 0})}, {})) == gone


def test_udp_destinations_are_not_drained() -> None:
    front = Front("192.0.2.1", DNS)
    [first, _] = steps({front: Service("rr", {A: 1}, {A: 9})}, {})
    assert first == Step("del", front, back=A)
