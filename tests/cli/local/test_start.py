"""The exit code of `swarmpy start` follows the conditions that the daemon reports."""

import pytest
from typer.testing import CliRunner

from swarmpy.cli.local import readiness
from swarmpy.cli.main import app
from swarmpy.client.transport.local import LocalClient
from swarmpy.core.network.paths.problems import GOSSIP_REMEDY, Causes, path_problems
from swarmpy.daemon import bootstrap
from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.settings import Settings, save
from swarmpy.pb.dispatcher_pb2 import NodeProbe
from swarmpy.pb.local_pb2 import GetStatusResponse
from swarmpy.pb.objects_pb2 import Node, NodeDescription
from swarmpy.raft.storage.disk import LocalDisk

LOCKED = condition(Reason.LOCKED, "it is locked", "swarmpy unlock", needs_operator=True)
NO_LEADER = condition(Reason.NO_LEADER, "1 of 3 managers answer")
EXPIRED = condition(Reason.CERTIFICATE_INVALID, "the certificate expired")
MOVED = condition(Reason.ADDRESS_CHANGED, "the address is gone", needs_operator=True)
REFUSED = condition(Reason.SESSION_REFUSED, "it was removed", needs_operator=True)


@pytest.mark.parametrize(
    ("conditions", "default_code", "code_with_timeout"),
    [
        ([], 0, 0),
        ([NO_LEADER], 0, 5),
        ([LOCKED], 0, 1),
        ([EXPIRED, LOCKED], 0, 1),
        ([EXPIRED], 5, 5),
        ([MOVED, LOCKED], 1, 1),
        ([NO_LEADER, REFUSED], 1, 1),
    ],
)
def test_exit_codes(conditions, default_code, code_with_timeout, monkeypatch, tmp_path):
    status = GetStatusResponse(ready=not conditions, conditions=conditions)
    monkeypatch.setattr(bootstrap, "start", lambda _: None)
    monkeypatch.setattr(LocalClient, "status", lambda _: status)
    monkeypatch.setattr(readiness, "DEFAULT_TIMEOUT_S", 0.0)
    save(Settings(tmp_path, "127.0.0.1", socket_path=tmp_path / "s"), LocalDisk())
    for flags, code in (([], default_code), (["--timeout", "0"], code_with_timeout)):
        result = CliRunner().invoke(app, ["start", "--state-dir", str(tmp_path), *flags])
        assert result.exit_code == code, result.output
        assert ("✔" in result.output) == status.ready
        assert all(item.message in result.output for item in conditions[-1:])


def test_a_lost_address_is_not_reported_as_a_closed_port():
    probe, nodes = NodeProbe(from_id="a", to_id="b"), {"a": Node(id="a"), "b": Node(id="b")}
    assert [problem.remedy for problem in path_problems(probe, nodes, Causes())] == [GOSSIP_REMEDY]
    nodes["b"] = Node(id="b", description=NodeDescription(missing_addresses=["10.0.0.2"]))
    [problem] = path_problems(probe, nodes, Causes())
    assert "no longer has the address 10.0.0.2" in problem.description
    assert "--advertise-addr" in problem.remedy
