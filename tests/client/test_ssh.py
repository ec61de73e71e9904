"""SSH addresses, and connections through a stand-in for ssh that runs the command locally.

tests/e2e/remote uses the real ssh and sshd.
"""

import asyncio
import os
import subprocess
import sys
from contextlib import ExitStack, suppress

import psutil
import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport import contexts
from swarmpy.client.transport.contexts import Context
from swarmpy.client.transport.ssh import Ssh
from swarmpy.client.transport.targets import SshAddress, resolve
from swarmpy.errors import DaemonUnreachable, InvalidInput, WrongState
from swarmpy.pb.objects_pb2 import Cluster
from tests.client.test_remote import advertise
from tests.e2e.command_line import SWARMPY

STAND_IN = """#!/bin/sh
[ "$1" != -G ] || {{ echo user configured; exit; }}
while [ "$1" != -- ]; do shift; done
case $2 in
hangs) exec sleep 600 ;;
bare) exec env PATH=/nowhere /bin/sh -c "exec swarmpy" ;;
esac
[ -d {root}/$2 ] || {{ echo "ssh: connect to host $2 port 22: No route to host" >&2; exit 255; }}
echo "output of a start-up file"
exec {swarmpy} dial-stdio {root}/$2/s.sock
"""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("ssh://host1", SshAddress("host1")),
        ("ssh://root@host1.example:2222", SshAddress("host1.example", "root", 2222)),
        ("ssh://a@corp.example@my_alias", SshAddress("my_alias", "a@corp.example")),
        ("ssh://root@[2001:db8::1]:22", SshAddress("2001:db8::1", "root", 22)),
        ("ssh://host1/srv/node/swarmpy.sock", SshAddress("host1", socket="/srv/node/swarmpy.sock")),
    ],
)
def test_addresses(text, expected):
    assert SshAddress.parse(text) == expected
    assert resolve(text).targets == (text,)


@pytest.mark.parametrize(
    "text",
    [
        *("", "-oProxyCommand=x", "-l@host", "root@-host", "a b", "a;b", "$(a)", "a`b`@host"),
        *("a\nb", "host:0", "host:65536", "root:secret@host", "host/a b", "::1", "h%p", "a,b"),
    ],
)
def test_an_address_that_ssh_or_a_shell_could_misread_is_refused(text):
    with pytest.raises(InvalidInput, match=r"invalid (SSH|swarm) address"):
        resolve(f"ssh://{text}")


def test_the_command_line_quotes_the_command_and_keeps_the_users_timeouts():
    address = SshAddress("host1", "root", 2222)
    argv = Ssh(address, {}).command(["echo", "a b;c"])
    assert argv[-7:] == ["-l", "root", "-p", "2222", "--", "host1", "echo 'a b;c'"]
    assert {"ConnectTimeout=10", "ServerAliveInterval=5"} < set(argv)
    configured = Ssh(address, {"connecttimeout": "60", "serveraliveinterval": "30"}).command([])
    assert [word for word in configured if word.startswith(("Connect", "Server"))] == []


def ssh_processes():
    """Return the stand-in's processes, which replace themselves with their command."""
    found = []
    for child in psutil.Process().children():
        with suppress(psutil.Error):
            if child.name() in {"ssh", "sleep"} or "dial-stdio" in child.cmdline():
                found.append(child)
    return found


@pytest.fixture
def start_manager(swarm, tmp_path, monkeypatch, no_contexts):
    """Return a function that serves the manager at a host. It returns the endpoint, and a function
    that stops it.
    """
    (tmp_path / "ssh").write_text(STAND_IN.format(root=tmp_path, swarmpy=SWARMPY))
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    advertise(swarm, m1="10.0.0.1:2378", w1="10.0.0.2:2378")
    with ExitStack() as servers:

        def start(host, advertised=""):
            (tmp_path / host).mkdir(exist_ok=True)
            (tmp_path / host / "node.json").write_text(f'{{"advertise_address": "{advertised}"}}')
            server = servers.enter_context(ExitStack())
            return server.enter_context(swarm.listening(tmp_path / host / "s.sock")), server.close

        yield start
    assert ssh_processes() == []


def create_context(host):
    with contexts.edit() as stored:
        stored.contexts["shop"] = Context("shop", host)


async def test_a_context_learns_the_managers_and_fails_over(start_manager):
    _, stop_first = start_manager("first", "10.0.0.1")
    start_manager("10.0.0.2", "10.0.0.2")
    create_context("ssh://first")
    async with await Client.connect(context="shop") as client:
        assert contexts.load().get("shop").managers == ("ssh://first", "ssh://configured@10.0.0.2")
        stop_first()
        listings = await asyncio.gather(*(client.nodes() for _ in range(3)))
        assert [len(listing.nodes) for listing in listings] == [2, 2, 2]
        assert len(ssh_processes()) == 1
    await (await Client.connect(context="shop")).close()
    assert contexts.load().get("shop").managers == ("ssh://configured@10.0.0.2", "ssh://first")


async def test_a_context_does_not_follow_its_host_into_another_swarm(start_manager):
    async def of_another_swarm(handler, request, context):
        cluster = Cluster.FromString(await handler(request, context))
        cluster.id = "other"
        return cluster.SerializeToString()

    endpoint, _ = start_manager("first", "10.0.0.1")
    create_context("ssh://first")
    await (await Client.connect(context="shop")).close()
    endpoint.wrappers["GetCluster"] = of_another_swarm
    with pytest.raises(DaemonUnreachable) as caught:
        await Client.connect(context="shop")
    first, second = caught.value.message.splitlines()
    assert "ssh://first: it belongs to swarm other" in first
    assert "ssh://configured@10.0.0.2: ssh: connect to host 10.0.0.2" in second


async def test_a_context_finds_the_worker_that_a_restore_has_made_the_manager(start_manager):
    endpoint, _ = start_manager("worker")
    with contexts.edit() as stored:
        stored.contexts["shop"] = Context("shop", "ssh://lost", machines={"w1": "ssh://worker"})
    endpoint.failures["GetCluster"] = [WrongState("this node is a worker")]
    with pytest.raises(DaemonUnreachable, match="ssh://lost") as caught:
        await Client.connect(context="shop")
    assert caught.value.fields == {"responding_host": "ssh://worker"}

    await (await Client.connect(context="shop")).close()
    assert contexts.load().get("shop").managers[0] == "ssh://worker"


async def test_a_manager_that_became_a_worker_is_skipped(start_manager):
    (worker, _), (manager, _) = start_manager("first"), start_manager("second")
    worker.failures["GetCluster"] = [WrongState("this node is a worker")]
    async with await Client.connect("ssh://first,ssh://second") as client:
        await client.nodes()
    assert "ListNodes" in manager.calls
    assert "ListNodes" not in worker.calls


@pytest.mark.parametrize(
    ("host", "message"), [("bare", "SwarmPy is not installed"), ("stopped", "no node daemon")]
)
async def test_a_host_without_a_node_is_explained(start_manager, tmp_path, host, message):
    (tmp_path / "stopped").mkdir()
    with pytest.raises(DaemonUnreachable, match=message) as caught:
        await Client.connect(f"ssh://{host}")
    assert "swarmpy machine init" in caught.value.remedy


async def test_cancelling_a_login_ends_ssh(start_manager):
    connecting = asyncio.create_task(Client.connect("ssh://hangs"))
    while "sleep" not in [process.name() for process in ssh_processes()]:
        await asyncio.sleep(0.01)
    connecting.cancel()
    await asyncio.wait([connecting])
    assert ssh_processes() == []


def test_dial_stdio_does_not_load_the_client():
    argv = [sys.executable, "-X", "importtime", SWARMPY, "dial-stdio", "/nowhere"]
    messages = subprocess.run(argv, capture_output=True, text=True, check=False).stderr
    assert "error: no node daemon is listening at /nowhere" in messages
    assert [name for name in ("grpc", "asyncio") if name in messages] == []


async def test_a_missing_ssh_is_explained(monkeypatch):
    monkeypatch.setenv("PATH", "/nowhere")
    with pytest.raises(WrongState, match="the ssh command is not installed"):
        await Client.connect("ssh://host1")
