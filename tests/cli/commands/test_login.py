"""The arguments and output of `swarmpy login` and `swarmpy sso`, and the redirect's listener."""

import http.client
import json
import socket
from contextlib import closing

import pytest

from swarmpy.cli.commands.access.login_redirect import receiving
from swarmpy.client.transport import contexts
from swarmpy.client.transport.contexts import Context
from swarmpy.errors import WrongState
from swarmpy.pb.types_pb2 import NODE_ROLE_UNSPECIFIED
from swarmpy.security.certificates import Authority, new_key_and_csr

AUTHORITY = Authority.create("c1", 1_000_000_000)
SET = ("sso", "set", "--issuer", "https://id.example", "--client-id", "swarm")


@pytest.mark.parametrize(
    "args",
    [
        "",
        "registry.example",
        "-u me -p secret registry.example",
        "registry.example --username me --password-stdin",
        "m1 --ca-digest sha256:abc",
    ],
)
def test_the_arguments_of_docker_login_lead_to_registry_login(run, args):
    result = run("login", *args.split())
    assert result.exit_code == 2
    assert "swarmpy registry login" in result.stderr


def test_a_command_with_an_expired_login_says_how_to_renew_it(run, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    key_pem, csr_pem = new_key_and_csr()
    certificate_pem = AUTHORITY.sign(
        csr_pem,
        node_id="a1",
        role=NODE_ROLE_UNSPECIFIED,
        cluster_id="c1",
        ttl_s=3600,
        now_s=1_000_000_000,
    )
    with contexts.edit() as stored:
        pem = key_pem + certificate_pem + AUTHORITY.ca_certificate_pem
        path = str(contexts.store_identity("work", pem))
        stored.contexts["work"] = Context("work", "127.0.0.1:1", path, sign_in="127.0.0.1:2")
    result = run("--context", "work", "service", "ls")
    assert result.exit_code == 1
    assert "has expired" in result.stderr
    assert "swarmpy --context work login" in result.stderr


def test_only_the_redirect_with_the_right_state_ends_the_wait():
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(WrongState, match="cannot listen"), receiving(port, "s"):
            pass

    def get(path):
        with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status

    with receiving(port, "s") as responses, socket.create_connection(("127.0.0.1", port)):
        paths = (
            "/favicon.ico?state=s",
            "/callback?code=a&state=%C3%A4",
            "/callback?code=b&state=s",
        )
        assert list(map(get, paths)) == [404, 404, 200]
        assert responses.get(timeout=60) == "code=b&state=s"


def test_sso_set_prints_what_to_register_and_how_to_log_in(run, swarm, monkeypatch):
    async def accept_provider(_settings):
        """tests/manager/auth/test_sso.py uses a real provider."""

    monkeypatch.setattr("swarmpy.manager.api.access.sso.check_provider", accept_provider)
    with swarm.edit("clusters", swarm.cluster.id) as cluster:
        cluster.ca_certificate_pem = AUTHORITY.ca_certificate_pem
        cluster.ca_key_pem = AUTHORITY.ca_key_pem
    assert "is off" in run("sso", "show").stdout
    assert run(*SET, "--client-secret-stdin", stdin="\n").exit_code == 2
    assert run(*SET, "--duration", "0s").exit_code == 2
    result = run(*SET, "--client-secret-stdin", "--duration", "8h", stdin="canary\n")
    assert (swarm.cluster.sso.client_secret, swarm.cluster.sso.credential_ttl_s) == (
        "canary",
        8 * 3600,
    )
    assert "http://localhost:8250/callback" in result.stdout
    assert f"--ca-digest sha256:{AUTHORITY.digest}" in result.stdout
    assert "--group=oidc:GROUP" in result.stderr
    shown = run("sso", "show", "--format", "json").stdout
    assert json.loads(shown)["issuer"] == "https://id.example"
    assert "canary" not in shown + result.output
    assert run("sso", "rm").exit_code == 0
    assert json.loads(run("sso", "show", "--format", "json").stdout) == {"enabled": False}
