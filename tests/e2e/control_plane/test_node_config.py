"""The configuration file and the log of real daemons."""

import json
import socket
import ssl
import subprocess
import urllib.request
from contextlib import suppress

from swarmpy.daemon.log_file import MAX_BYTES
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY


def test_the_only_manager_changes_its_ports_and_its_worker_follows(swarm):
    state_dir = ("--state-dir", str(swarm.dir(1)))
    swarm.swarmpy(1, "init", *swarm.flags(1))
    swarm.join(2, "worker")
    swarm.until_ready(1, managers=1, nodes=2)
    swarm.deploy(1, "canary", replicas=2)
    tasks = swarm.task_pids(1) | swarm.task_pids(2)
    file, supervisor = swarm.dir(1) / "config.yaml", (swarm.dir(1) / "daemon.pid").read_text()

    file.write_text("api_prot: 3378\n")
    result = swarm.swarmpy(1, "restart", *state_dir, code=2)
    assert "config.yaml:1:1 top level: unknown key 'api_prot'" in result.stderr
    assert (swarm.dir(1) / "daemon.pid").read_text() == supervisor

    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    file.write_text(
        f"api_port: 3378\ncluster_port: 3377\ngossip_port: 3947\nmetrics_port: {port}\n"
    )
    swarm.swarmpy(1, "restart", *state_dir)
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
        assert b"swarmpy_" in response.read()
    swarm.swarmpy(1, "service", "scale", "shop_web=4")
    assert len(swarm.task_pids(2)) == 2
    assert tasks < swarm.task_pids(1) | swarm.task_pids(2)
    nodes = swarm.json(1, "node", "ls")
    assert nodes[0]["manager"]["raft_address"] == f"{swarm.address(1)}:3377"
    assert [node["status"]["state"] for node in nodes] == ["ready", "ready"]


def test_a_listener_gets_its_port_from_other_programs_and_keeps_it_from_services(swarm):
    address, state_dir = swarm.address(1), ("--state-dir", str(swarm.dir(1)))

    def problems():
        return swarm.swarmpy(1, "status", *state_dir, code=None).stdout

    def serves_the_api():
        context = ssl.create_default_context(cadata=swarm.swarmpy(1, "swarm", "ca").stdout)
        context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
        with suppress(OSError), socket.create_connection((address, 6443), timeout=10) as plain:
            context.wrap_socket(plain).close()
            return True
        return False

    with socket.create_server((address, 6443)):
        swarm.swarmpy(1, "init", *swarm.flags(1))
        until(lambda: "6443/tcp for the Kubernetes API: in use" in problems(), 30, "a problem")
        create = (
            "service",
            "create",
            "-d",
            "--name",
            "idle",
            "-p",
            "6443:80",
            "none",
            "sleep",
            "99",
        )
        assert "6443/tcp is reserved for the Kubernetes API" in swarm.swarmpy(1, *create).stderr
        until(lambda: "published port 6443/tcp: reserved" in problems(), 30, "it stays closed")
    until(lambda: "in use" not in problems(), 30, "the listener is retried")
    assert serves_the_api()
    swarm.swarmpy(1, "restart", *state_dir)
    until(serves_the_api, 30, "the next daemon has the port")
    update = ("cluster", "update", "--reserved-port", "5432", "--reserved-port", "9100-9110/tcp")
    assert '["5432", "9100-9110/tcp"]' in swarm.swarmpy(1, *update).stdout
    update = ("cluster", "update", "--reserved-port-rm", "5432")
    assert '["9100-9110/tcp"]' in swarm.swarmpy(1, *update).stdout
    assert "has no entry" in swarm.swarmpy(1, *update, code=2).stderr
    swarm.swarmpy(1, "service", "rm", "idle")


def test_the_log_is_rotated_and_followed(swarm):
    swarm.swarmpy(1, "init", *swarm.flags(1))
    log, state_dir = swarm.dir(1) / "daemon.log", ("--state-dir", str(swarm.dir(1)))
    argv = [SWARMPY, "daemon", "logs", "--follow", *state_dir]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as follower:
        try:
            assert any("node_started" in line for line in follower.stdout)
            with log.open("a") as file:
                file.write(f"{'x' * 1023}\n" * (MAX_BYTES // 1024) + "end of the filler\n")
            until(lambda: log.stat().st_size < MAX_BYTES, 30, "the log is rotated")
            swarm.swarmpy(1, "restart", *state_dir)
            assert "end of the filler\n" in follower.stdout
            assert any("node_started" in line for line in follower.stdout)
        finally:
            follower.terminate()
    assert "end of the filler" in log.with_name("daemon.log.1").read_text()
    assert log.read_text().startswith("{")


def test_doctor_reports_other_programs_on_the_transfer_and_dashboard_ports(swarm):
    def port_findings():
        argv = ("doctor", "--state-dir", str(swarm.dir(1)), "--format", "json")
        findings = json.loads(swarm.swarmpy(1, *argv, code=None).stdout)
        return {row["name"]: row["ok"] for row in findings if row["name"].startswith("port ")}

    def is_served():
        with socket.socket() as probe:
            return probe.connect_ex((address, 9443)) == 0

    address = swarm.address(1)
    swarm.init(1)
    with socket.create_server((address, 7950)), socket.create_server((address, 9443)):
        assert port_findings() == {"port 7950": True}
        swarm.swarmpy(1, "dashboard", "enable")
        assert port_findings() == {"port 7950": True, "port 9443": False}
    until(is_served, 60, "the manager has opened the port")
    assert port_findings() == {}
