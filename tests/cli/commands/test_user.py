"""`swarmpy user` against real managers: one command sets up a member's three clients."""

import asyncio
import base64
import json
import stat
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from swarmpy.cli.commands.access.public_addresses import public_host
from swarmpy.cli.main import app
from swarmpy.client.transport import contexts
from swarmpy.client.transport.identity import read_identity
from swarmpy.client.transport.ssh import Ssh
from swarmpy.client.transport.targets import SshAddress
from swarmpy.errors import InvalidInput
from swarmpy.security.invitations import Invitation
from tests.manager.team import team
from tests.manager.tenants import namespace

OTHER_CLUSTER = {
    "kind": "Config",
    "clusters": [{"name": "work", "cluster": {"server": "https://work.test"}}],
    "current-context": "work",
}
EXPIRED = Path(__file__).parents[2] / "security" / "golden" / "invitation-1.txt"


@pytest.fixture
async def swarm(tmp_path, monkeypatch):
    for variable in ("XDG_CONFIG_HOME", "KUBECONFIG", "DOCKER_CONFIG"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    monkeypatch.delenv("SWARMPY_DEBUG", raising=False)
    async with team() as fixture:
        yield fixture


async def run(*words, stdin=None, exit_code=0):
    result = await asyncio.to_thread(CliRunner().invoke, app, list(words), input=stdin)
    assert result.exit_code == exit_code, result.output
    return result


async def invite(swarm, name="alice"):
    added = await swarm.admin.add_user(name, "a", role="admin", addresses=[swarm.address])
    return added.invitation


async def test_one_command_sets_up_three_clients_and_an_admin_manages_members(swarm, tmp_path):
    (tmp_path / "KUBECONFIG").write_text(yaml.safe_dump(OTHER_CLUSTER))
    invitation = await invite(swarm)
    assert "role admin in namespace a" in (await run("user", "accept", invitation)).stdout
    stored = contexts.load()
    path = Path(stored.get(stored.current).identity)
    key_pem = read_identity(path).key_pem
    kubeconfig = yaml.safe_load((tmp_path / "KUBECONFIG").read_text())
    assert base64.b64decode(kubeconfig["users"][0]["user"]["client-key-data"]) == key_pem
    assert kubeconfig["contexts"][0]["context"]["namespace"] == "a"
    servers = [entry["cluster"]["server"] for entry in kubeconfig["clusters"]]
    assert servers == ["https://work.test", "https://127.0.0.1:6443"]
    assert (stored.current, kubeconfig["current-context"]) == ("a-alice", "work")
    [key] = (tmp_path / "DOCKER_CONFIG").glob("contexts/tls/*/docker/key.pem")
    assert key.read_bytes() == key_pem
    assert not (tmp_path / "DOCKER_CONFIG" / "config.json").exists()
    modes = {stat.S_IMODE(file.stat().st_mode) for file in (path, key, tmp_path / "KUBECONFIG")}
    assert modes == {0o600}
    assert "already accepted" in (await run("user", "accept", invitation, exit_code=1)).stderr
    assert read_identity(path).key_pem == key_pem

    await swarm.admin.apply_objects(namespace("a", {}))
    added = await run("user", "add", "bob", "--role", "edit", "--namespace", "a")
    assert "swarmpy user accept SWMINV-1-" in added.stdout
    assert "pod security level of namespace a to baseline" in added.stderr
    rows = [line.split()[:4] for line in (await run("user", "ls")).stdout.splitlines()[1:]]
    assert rows == [["alice", "a", "admin", "active"], ["bob", "a", "edit", "invited"]]
    await run("user", "rm", "bob", "nobody", exit_code=1)
    assert (await run("user", "rm", "bob")).stdout == "bob\n"
    assert len(json.loads((await run("user", "ls", "--format", "json")).stdout)) == 1

    await run("user", "accept", "-", stdin=await invite(swarm))
    assert read_identity(path).key_pem != key_pem
    await run("context", "rm", "--force", "a-alice")
    assert not path.exists()


async def test_a_problem_on_the_members_host_does_not_use_up_the_invitation(swarm, tmp_path):
    invitation, credential = await invite(swarm, "ci"), tmp_path / "ci.pem"
    (tmp_path / "KUBECONFIG").write_text(yaml.safe_dump(OTHER_CLUSTER))
    await run("context", "create", "mine", "--host", "ssh://manager.test")
    for flags, exit_code, message in [
        (["--name", "work"], 6, "for another cluster"),
        (["--name", "mine"], 6, "created by hand"),
        (["--name", "../x"], 2, "invalid context name"),
        (["--identity", str(tmp_path / "KUBECONFIG")], 2, "File exists"),
        (["--server", "ssh://manager.test"], 2, "invalid --server"),
        (
            ["--identity", str(credential), "--server", swarm.managers.addresses["m1"]],
            1,
            "--server",
        ),
    ]:
        result = await run("user", "accept", invitation, *flags, exit_code=exit_code)
        assert message in result.stderr
    result = await run("user", "accept", invitation, "--identity", str(credential))
    hosts = result.stdout.partition("SWARMPY_HOST=")[2].split()[0].split(",")
    assert hosts[0] == swarm.address
    assert sorted(hosts[1:]) == sorted(swarm.managers.addresses.values())
    assert stat.S_IMODE(credential.stat().st_mode) == 0o600
    assert (await (await swarm.connect(credential)).check_access()).user.endswith(":a:ci")
    assert list(contexts.load().contexts) == ["mine"]


async def test_an_expired_invitation_is_explained_without_connecting(tmp_path):
    flags = ("--identity", str(tmp_path / "ci.pem"))
    result = await run("user", "accept", EXPIRED.read_text(), *flags, exit_code=1)
    assert "this invitation expired" in result.stderr


async def test_an_invitation_has_each_public_address_before_the_advertised_one(swarm):
    async def invited_at():
        added = await swarm.admin.add_user("bob", "a", role="view")
        return Invitation.parse(added.invitation).addresses

    first, second = await invited_at()
    await swarm.admin.update_node("m1", public_address="M1.example")
    await swarm.admin.update_node("m2", public_address="2001:db8::2")
    await swarm.admin.update_node("m2", labels_add={"zone": "b"})
    ports = [address.rpartition(":")[2] for address in (first, second)]
    public = f"m1.example:{ports[0]}", f"[2001:db8::2]:{ports[1]}"
    assert await invited_at() == (public[0], first, public[1], second)
    await swarm.admin.update_node("m1", public_address="")
    assert await invited_at() == (first, public[1], second)
    for invalid in ("a:1", "*.example", "a b", "é.example", "::", "1.2.3.400", "manager.swarmpy"):
        with pytest.raises(InvalidInput, match="public_address"):
            await swarm.admin.update_node("m1", public_address=invalid)


@pytest.mark.parametrize(
    "config",
    [{"hostname": "192.0.2.1"}, {"hostname": "127.0.0.1"}],
    ids=["advertised", "forwarded port"],
)
def test_an_ssh_address_that_helps_no_other_client_is_not_public(config):
    assert public_host(Ssh(SshAddress("alias"), config), "192.0.2.1:2378") == ""
