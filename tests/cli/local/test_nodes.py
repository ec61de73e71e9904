"""Node lifecycle and management commands pass their flags to the daemon or the API."""

import re
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from swarmpy.cli.main import app
from swarmpy.client.transport.local import LocalClient
from swarmpy.core.scheduler.taint import format_taint
from swarmpy.daemon import bootstrap, dev
from swarmpy.daemon.diagnostics.doctor import Finding
from swarmpy.daemon.keys.key_choice import DEFAULT_KEY_OPTIONS
from swarmpy.daemon.settings import Settings, save
from swarmpy.errors import TokenRefused
from swarmpy.pb.local_pb2 import GetStatusResponse
from swarmpy.pb.specs_pb2 import ClusterSpec, NodeSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NodeRole,
)
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.certificates import Authority, new_key_and_csr
from swarmpy.security.node_identity import NodeIdentity
from tests.cli.conftest import Run
from tests.client.served import ServedSwarm
from tests.client.specs import web
from tests.support.builders import stateful_spec
from tests.support.simulator.swarm.machine import RAFT_PORT

DaemonCalls = list[tuple[Any, ...]]


@pytest.fixture
def daemon_calls(monkeypatch: pytest.MonkeyPatch) -> DaemonCalls:
    """Record what the daemon's functions are called with, instead of starting one."""
    calls: DaemonCalls = []

    def record(name: str) -> Any:
        def called(*args: Any, **flags: Any) -> Any:
            calls.append((name, *args, *flags.values()))
            return bootstrap.PreparedNode(args[0]) if name.startswith("prepare") else None

        return called

    for name in ("prepare_first", "prepare_joining", "start", "leave", "run_foreground"):
        monkeypatch.setattr(bootstrap, name, record(name))
    monkeypatch.setattr(dev, "run", record("dev"))
    return calls


def invoke(*args: str) -> Any:
    return CliRunner().invoke(app, list(args))


def test_init_starts_the_daemon_and_shows_how_to_join(
    daemon_calls: DaemonCalls, swarm: ServedSwarm, tmp_path: Path
) -> None:
    socket = tmp_path / "s.sock"
    with swarm.listening(socket):
        result = invoke("init", "--advertise-addr", "192.0.2.7", "--state-dir", str(tmp_path / "a"),
                      "--socket", str(socket), "--runtime", "process",
                      "--generic-resource", "gpu=2", "--default-addr-pool", "10.20.0.0/16",
                      "--dispatcher-heartbeat", "5s")  # fmt: skip
    assert result.exit_code == 0, result.output
    [(_, settings, key_options, *cluster_args), started] = daemon_calls
    assert started == ("start", settings)
    assert (key_options, cluster_args) == (
        DEFAULT_KEY_OPTIONS,
        [False, ClusterSpec(heartbeat_s=5, address_pools=["10.20.0.0/16"])],
    )
    assert isinstance(settings, Settings)
    assert (settings.advertise_address, settings.runtime) == ("192.0.2.7", "process")
    assert settings.socket_path == socket
    assert settings.generic_resources == {"gpu": 2}
    assert f"swarmpy join m1:{RAFT_PORT} --token SWMPY-1-" in result.stdout


def test_init_in_the_foreground_runs_the_daemon_in_process(
    daemon_calls: DaemonCalls, tmp_path: Path
) -> None:
    result = invoke("init", "--foreground", "--state-dir", str(tmp_path), "--cluster-port", "9377")
    assert result.exit_code == 0, result.output
    assert [call[0] for call in daemon_calls] == ["prepare_first", "run_foreground"]
    assert daemon_calls[0][1].cluster_port == 9377


@pytest.mark.parametrize(
    "flags",
    [["--advertise-addr", "nowhere"], ["--runtime", "magic"], ["--api-port", "0"]],
    ids=lambda flags: flags[0],
)
def test_init_rejects_invalid_settings(daemon_calls: DaemonCalls, flags: list[str]) -> None:
    assert invoke("init", *flags).exit_code == 2
    assert not daemon_calls


def test_start_uses_the_saved_settings(
    daemon_calls: DaemonCalls, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(LocalClient, "status", lambda _: GetStatusResponse(ready=True))
    no_node = invoke("start", "--state-dir", str(tmp_path))
    assert (no_node.exit_code, daemon_calls) == (1, [])
    assert "swarmpy init" in no_node.stderr
    settings = Settings(state_dir=tmp_path, advertise_address="192.0.2.7")
    save(settings, LocalDisk())
    assert invoke("start", "--state-dir", str(tmp_path)).exit_code == 0
    assert daemon_calls == [("start", settings)]


def test_join_passes_the_address_and_token(daemon_calls: DaemonCalls, tmp_path: Path) -> None:
    result = invoke("join", "192.0.2.1", "--token", "SWMPY-1-x", "--state-dir", str(tmp_path))
    assert result.exit_code == 0, result.output
    [(_, settings, address, token, _), started] = daemon_calls
    assert (address, token) == ("192.0.2.1:2377", "SWMPY-1-x")
    assert started == ("start", settings)
    assert settings.state_dir == tmp_path


def test_a_refused_token_is_one_message(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def refuse(*_: Any) -> None:
        raise TokenRefused("the token has expired", remedy="swarmpy token create makes another")

    monkeypatch.setattr(bootstrap, "prepare_joining", refuse)
    result = invoke("join", "192.0.2.1", "--token", "x", "--state-dir", str(tmp_path))
    assert result.exit_code == 1
    assert result.stderr.splitlines() == [
        "error: the token has expired",
        "hint: swarmpy token create makes another",
    ]


def put_identity(directory: Path, role: NodeRole.ValueType) -> None:
    authority = Authority.create("c1", 1_700_000_000)
    key, csr = new_key_and_csr()
    certificate = authority.sign(
        csr, node_id="n1", role=role, cluster_id="c1", ttl_s=1e9, now_s=1_700_000_000
    )
    identity = NodeIdentity.read(certificate, key, authority.ca_certificate_pem)
    parts = (identity.key_pem, identity.certificate_pem, identity.ca_certificate_pem)
    (directory / "node.pem").write_bytes(b"".join(parts))


def test_leave_requires_force_on_a_manager(daemon_calls: DaemonCalls, tmp_path: Path) -> None:
    put_identity(tmp_path, NODE_ROLE_MANAGER)
    result = invoke("leave", "--state-dir", str(tmp_path))
    assert result.exit_code == 1
    assert "this node is a manager" in result.stderr
    assert not daemon_calls
    assert invoke("leave", "--force", "--state-dir", str(tmp_path)).exit_code == 0
    put_identity(tmp_path, NODE_ROLE_WORKER)
    assert invoke("leave", "--state-dir", str(tmp_path)).exit_code == 0
    assert [call[0] for call in daemon_calls] == ["leave", "leave"]


def test_doctor_prints_the_remedy_and_fails_when_a_check_fails(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    findings = [
        Finding("disk", True, "12 GB free"),
        Finding("port", True, "warning: taken", "free it"),
        Finding("engine", False, "no docker", "start it"),
    ]
    monkeypatch.setattr("swarmpy.daemon.diagnostics.doctor.check", lambda _: findings)
    result = invoke("doctor", "--state-dir", str(tmp_path))
    assert result.exit_code == 1
    assert [line.split() for line in result.stdout.splitlines()] == [
        ["✔", "disk", "12", "GB", "free"],
        ["✔", "port", "warning:", "taken"],
        ["→", "free", "it"],
        ["✘", "engine", "no", "docker"],
        ["→", "start", "it"],
    ]
    findings.pop()
    assert invoke("doctor", "--state-dir", str(tmp_path)).exit_code == 0


def test_dev_passes_its_flags(daemon_calls: DaemonCalls) -> None:
    assert invoke("dev", "--managers", "1", "--workers", "4", "--once").exit_code == 0
    [(name, wanted, _)] = daemon_calls
    assert name == "dev"
    assert (wanted.managers, wanted.workers, wanted.once) == (1, 4, True)


def test_a_token_is_shown_with_the_command_that_uses_it(run: Run, swarm: ServedSwarm) -> None:
    result = run("token", "create", "--role", "manager", "--ttl", "30m", "--uses", "2")
    assert f"swarmpy join m1:{RAFT_PORT} --token SWMPY-1-" in result.stdout
    token = swarm.only("join_tokens")
    assert (token.role, token.uses_left) == (NODE_ROLE_MANAGER, 2)
    assert re.fullmatch(r"SWMPY-1-\S+\n", run("token", "create", "-q").stdout)
    assert run("token", "revoke", token.id).exit_code == 0
    assert run("token", "create", "--role", "king").exit_code == 2


def test_nodes_are_drained_labelled_promoted_and_removed(run: Run, swarm: ServedSwarm) -> None:
    def spec() -> NodeSpec:
        return swarm.find("nodes", "w1").spec

    swarm.call(swarm.simulation.stop, "w1")  # a simulated node cannot change its role
    assert run("node", "drain", "w1").exit_code == 0
    assert spec().availability == AVAILABILITY_DRAIN
    assert run("node", "update", "w1", "--availability", "active", "-l", "disk=ssd").exit_code == 0
    assert dict(spec().labels) == {"disk": "ssd"}
    assert run("node", "update", "w1", "--label-rm", "disk").exit_code == 0
    assert not spec().labels
    tainted = run("node", "update", "w1", "--taint-add", "dedicated=db:no-execute")
    assert tainted.exit_code == 0
    assert [format_taint(taint) for taint in spec().taints] == ["dedicated=db:no-execute"]
    assert "effect: no-execute" in run("node", "inspect", "w1").stdout
    assert run("node", "update", "w1", "--taint-rm", "dedicated").exit_code == 0
    assert not spec().taints
    assert run("node", "update", "w1", "--taint-add", "dedicated:never").exit_code == 2
    assert run("node", "update", "w1", "--taint-add", ":no-execute").exit_code == 2
    times = ("--from", "2026-12-01T22:00Z", "--for", "2h")
    assert run("node", "maintenance", "w1", *times).exit_code == 0
    window = spec().maintenance
    assert (window.starts_at_ms, window.ends_at_ms) == (1796162400_000, 1796169600_000)
    assert run("node", "maintenance", "w1", "--clear").exit_code == 0
    assert not spec().HasField("maintenance")
    assert run("node", "maintenance", "w1").exit_code == 2
    assert run("node", "maintenance", "w1", "--for", "2h", "--clear").exit_code == 2
    assert run("node", "maintenance", "w1", "--from", "tonight", "--for", "2h").exit_code == 2
    assert run("node", "promote", "w1").exit_code == 0
    assert spec().role == NODE_ROLE_MANAGER
    assert run("node", "demote", "w1").exit_code == 0
    assert spec().role == NODE_ROLE_WORKER
    assert run("node", "update", "w1").exit_code == 2
    assert run("node", "update", "w1", "--availability", "sleepy").exit_code == 2
    swarm.run_for(60)  # only a node that is down can be removed
    assert run("node", "rm", "w1").exit_code == 0
    assert len(swarm.rows("nodes")) == 1


def test_rebalance_moves_tasks(run: Run, swarm: ServedSwarm) -> None:
    assert "no move would improve the balance" in run("rebalance", "--dry-run").stdout
    run("node", "drain", "w1")
    swarm.create_service(web(replicas=4))
    run("node", "update", "w1", "--availability", "active")
    moved = run("rebalance", "--most", "5").stdout
    assert "TO" in moved
    assert "as fast as their disruption budgets allow" in moved
    assert run("cluster", "update", "--rebalance", "--rebalance-moves", "3").exit_code == 0
    assert swarm.cluster.spec.rebalance.automatic
    assert swarm.cluster.spec.rebalance.moves_at_once == 3
    assert run("cluster", "update", "--no-rebalance").exit_code == 0
    assert not swarm.cluster.spec.rebalance.automatic


def test_draining_a_node_with_bound_volumes_requires_confirmation(
    run: Run, swarm: ServedSwarm
) -> None:
    spec = stateful_spec("db", replicas=1)
    spec.task.placement.constraints.append("node.id==w1")
    spec.task.containers[0].mounts.add(source="data", target="/data")
    run("volume", "create", "data", "--scope", "slot")
    swarm.create_service(spec)
    for args in (["node", "drain", "w1"], ["node", "update", "--availability", "drain", "w1"]):
        result = run(*args)
        assert result.exit_code == 1
        assert "volume data-db-0 exists only on w1: db-0 will be down" in result.stderr
        assert "swarmpy node drain --force w1" in result.stderr
    assert swarm.find("nodes", "w1").spec.availability != AVAILABILITY_DRAIN
    assert run("node", "drain", "--force", "w1").exit_code == 0
    assert swarm.find("nodes", "w1").spec.availability == AVAILABILITY_DRAIN


def test_drain_warns_about_node_local_volumes(run: Run, swarm: ServedSwarm) -> None:
    run("volume", "create", "data", "--scope", "node")
    run("service", "create", "demo", "--name", "db", "--mount", "source=data,target=/d", "--detach")
    task = swarm.only("tasks")
    result = run("node", "drain", task.node_id)
    assert (
        f"volume data stays on {task.node_id}: on another node, db will start with" in result.stderr
    )
    assert result.exit_code == 0
