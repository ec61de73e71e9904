"""Without SCTP support, SCTP ports are reported with a reason and all other ports work."""

import socket
from pathlib import Path

import pytest

from swarmpy.core.model.protocol import SCTP, TCP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable, VirtualPort
from swarmpy.dataplane.nftables.sctp_ports import SctpPorts
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import kernel_stage, loopback

TASK = Endpoint("192.0.2.1", 4000, "a")
DIAMETER, WEB = Listener(SCTP, 3868), Listener(TCP, 80)
VIRTUAL, VIRTUAL_WEB = VirtualPort("10.5.0.99", Listener(SCTP, 132)), VirtualPort("10.5.0.99", WEB)
TABLE = RoutingTable(
    {DIAMETER: (TASK,), WEB: (TASK,)},
    ports={VIRTUAL: (("10.5.0.1", 132),), VIRTUAL_WEB: (("10.5.0.1", 80),)},
)
UNSUPPORTED_PROTOCOL = 253


async def test_the_mesh_router_reports_ports_that_need_kernel_rules() -> None:
    async with loopback() as stage:
        task = stage.endpoint("a", TCP)
        published = {Listener(SCTP, stage.port): (task,), Listener(TCP, stage.port): (task,)}
        for _ in range(2):
            errors = await stage.plane.install(RoutingTable(published))
            assert errors.keys() == {(SCTP, stage.port)}
            assert f"port {stage.port}/sctp requires kernel rules" in errors[SCTP, stage.port]
        assert await stage.ask(TCP) == "a"


@pytest.mark.system
async def test_other_ports_work_on_a_kernel_without_sctp(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        monkeypatch.setattr(socket, "IPPROTO_SCTP", UNSUPPORTED_PROTOCOL)
        task = (stage.endpoint("a", TCP),)
        published = {Listener(SCTP, stage.port): task, Listener(TCP, stage.port): task}
        errors = await stage.plane.install(RoutingTable(published))
        reason = "this kernel does not support SCTP; run modprobe sctp on that host"
        assert errors == {(SCTP, stage.port): f"port {stage.port}/sctp: {reason}"}
        assert await stage.ask(TCP) == "a"


def test_sctp_ports_are_omitted_on_a_kernel_without_sctp(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "IPPROTO_SCTP", UNSUPPORTED_PROTOCOL)
    table, errors = SctpPorts().reserve(TABLE)
    why = "this kernel does not support SCTP; run modprobe sctp on that host"
    assert errors == {
        (SCTP, 3868): f"port 3868/sctp: {why}",
        (SCTP, 132): f"port 132/sctp: {why}",
    }
    assert table == RoutingTable({WEB: (TASK,)}, ports={VIRTUAL_WEB: (("10.5.0.1", 80),)})


def test_sctp_needs_conntrack_support(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "IPPROTO_SCTP", socket.IPPROTO_TCP)  # every kernel has that
    (tmp_path / "nf_conntrack_max").touch()
    table, errors = SctpPorts(conntrack=tmp_path).reserve(TABLE)
    assert table.endpoints.keys() == {WEB}
    assert "has no conntrack support for SCTP" in errors[SCTP, 3868]
    (tmp_path / "nf_conntrack_sctp_timeout_established").touch()
    virtual = RoutingTable(ports=TABLE.ports)
    assert SctpPorts(conntrack=tmp_path).reserve(virtual) == (virtual, {})


def test_sctp_is_ipv4_only(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "IPPROTO_SCTP", socket.IPPROTO_TCP)
    table = RoutingTable({Listener(SCTP, 3868, "fd00::5"): (TASK,)})
    _, errors = SctpPorts(conntrack=tmp_path).reserve(table)
    assert errors == {(SCTP, 3868): "port 3868/sctp cannot listen on fd00::5: IPv4 only"}
    table = RoutingTable({Listener(SCTP, 3868): (TASK,)})
    assert SctpPorts("fd00::5", tmp_path).reserve(table)[1] == errors
