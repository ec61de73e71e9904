"""An engine as companies set it up: `userns-remap`, CDI devices, a proxy and a private CA.

The registry is docker-registry with token authentication. Only the proxy can resolve its name.
"""

import base64
import contextlib
import json
import os
import select
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from docker import APIClient

from swarmpy.core.container.devices import cdi_requests
from swarmpy.errors import ImageMissing, InvalidInput
from swarmpy.interfaces import Dependencies
from swarmpy.pb.binds_pb2 import NewPath
from swarmpy.pb.objects_pb2 import RegistryCredential, Secret, Task
from swarmpy.pb.specs_pb2 import ContainerSpec, SecretSpec, TaskSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_EPHEMERAL, PULL_POLICY_ALWAYS
from swarmpy.runtime.docker.client import is_docker_available
from swarmpy.runtime.docker.images.registry import DockerImageResolver
from tests.conformance.conftest import IMAGE
from tests.e2e.cluster import until
from tests.e2e.hosts import DOCKERD
from tests.ingress.support.certificates import certificate
from tests.support.servers.docker_registry import docker_registry
from tests.support.servers.http_server import serve_http

pytestmark = [pytest.mark.engine, pytest.mark.slow]

REGISTRY = "registry.test"
PRIVATE = f"{REGISTRY}/team/app:1"
CERTIFICATE = certificate(REGISTRY)
PASSWORDS = {"robot": "first"}
NOTHING = Dependencies({}, {}, {})
HAS_CDI = os.environ.get("SWARMPY_TEST_ENGINE") != "system"
CDI_SPEC = {
    "cdiVersion": "0.6.0",
    "kind": "example.com/gpu",
    "devices": [{"name": "all", "containerEdits": {"env": ["HAS_GPU=1"]}}],
}


def signed_token(scopes):
    """Source: https://distribution.github.io/distribution/spec/auth/jwt/"""

    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    der = x509.load_pem_x509_certificate(CERTIFICATE.chain_pem).public_bytes(
        serialization.Encoding.DER
    )
    header = {"typ": "JWT", "alg": "ES256", "x5c": [base64.b64encode(der).decode()]}
    access = [
        {"type": kind, "name": name, "actions": actions.split(",")}
        for kind, name, actions in (scope.split(":") for scope in scopes)
    ]
    claims = {"iss": "test", "aud": REGISTRY, "exp": int(time.time()) + 300, "access": access}
    signed = b".".join(encode(json.dumps(part).encode()) for part in (header, claims))
    key = serialization.load_pem_private_key(CERTIFICATE.key_pem, None)
    numbers = utils.decode_dss_signature(key.sign(signed, ec.ECDSA(hashes.SHA256())))
    return (signed + b"." + encode(b"".join(one.to_bytes(32) for one in numbers))).decode()


class TokenServer(BaseHTTPRequestHandler):
    """As at Docker Hub, an anonymous client gets a token without access."""

    def do_GET(self):
        login = base64.b64decode(self.headers.get("Authorization", " ").split(" ")[1]).decode()
        username, _, password = login.partition(":")
        scopes = urllib.parse.parse_qs(self.path.partition("?")[2]).get("scope", [])
        if login and PASSWORDS.get(username) != password:
            self.reply(401, {"details": "incorrect username or password"})
        else:
            self.reply(200, {"token": signed_token(scopes if login else [])})

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.reply(404, {})  # no OAuth

    def reply(self, status, body):
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_arguments):
        pass


class Proxy(BaseHTTPRequestHandler):
    registry_port = 0

    def do_CONNECT(self):
        if self.path != f"{REGISTRY}:443":
            self.send_error(403)
            return
        with socket.create_connection(("127.0.0.1", self.registry_port)) as upstream:
            self.send_response(200)
            self.end_headers()
            peers = {upstream: self.connection, self.connection: upstream}
            with contextlib.suppress(OSError):
                while data := (ready := select.select(peers, (), ())[0][0]).recv(65536):
                    peers[ready].sendall(data)

    def log_message(self, *_arguments):
        pass


@contextlib.contextmanager
def running_engine(root, proxy):
    (root / "subid").write_text("daemon:500000:65536\n")
    (root / "cdi").mkdir()
    (root / "cdi/gpu.json").write_text(json.dumps(CDI_SPEC))
    trusted = root / "etc/certs.d" / REGISTRY
    trusted.mkdir(parents=True)
    (trusted / "ca.crt").write_bytes(CERTIFICATE.chain_pem)
    mounts = (
        f"mount --bind {root}/etc /etc/docker && mount --bind {root}/subid /etc/subuid && "
        f'mount --bind {root}/subid /etc/subgid && exec "$@"'
    )
    Path("/etc/docker").mkdir(exist_ok=True)
    url = f"unix://{root}/docker.sock"
    argv = [
        *("unshare", "--mount", "sh", "-c", mounts, "-", DOCKERD, "--userns-remap=daemon"),
        *(f"--data-root={root}/data", f"--exec-root={root}/exec", f"--pidfile={root}/pid"),
        f"--host={url}",
        *([f"--cdi-spec-dir={root}/cdi"] if HAS_CDI else []),
        *("--bridge=none", "--iptables=false", "--ip6tables=false", "--log-level=error"),
    ]
    environment = {"PATH": os.environ["PATH"], "HTTPS_PROXY": f"http://{proxy}"}
    environment |= {name: text for name, text in os.environ.items() if name.startswith("SWARMPY_")}
    with subprocess.Popen(argv, stdin=subprocess.DEVNULL, env=environment) as process:
        try:
            until(lambda: is_docker_available(url), 60, "the engine responds")
            yield url
        finally:
            process.terminate()


@pytest.fixture(scope="module")
def docker_host(docker_host):
    if "SWARMPY_ENGINE_ROOT" not in os.environ:  # a second engine would remove docker0
        pytest.skip("this needs a sandbox: run scripts/test --ci as root")
    with contextlib.ExitStack() as stack:
        root = Path(tempfile.mkdtemp(dir="/tmp"))
        stack.callback(shutil.rmtree, root, ignore_errors=True)
        root.chmod(0o755)
        (root / "cert").write_bytes(CERTIFICATE.chain_pem)
        (root / "key").write_bytes(CERTIFICATE.key_pem)
        token = {
            "realm": f"http://{stack.enter_context(serve_http(TokenServer))}/token",
            "service": REGISTRY,
            "issuer": "test",
            "rootcertbundle": f"{root}/cert",
        }
        tls = {"certificate": f"{root}/cert", "key": f"{root}/key"}
        (root / "registry").mkdir()
        address, _ = stack.enter_context(docker_registry(root / "registry", token=token, tls=tls))
        Proxy.registry_port = int(address.rpartition(":")[2])
        url = stack.enter_context(running_engine(root, stack.enter_context(serve_http(Proxy))))
        with APIClient(docker_host) as source, APIClient(url) as engine:
            list(engine.load_image(b"".join(source.get_image(IMAGE))))
            engine.tag(IMAGE, PRIVATE)
            pushed = engine.push(PRIVATE, auth_config={"username": "robot", "password": "first"})
            assert "errorDetail" not in pushed
            engine.remove_image(PRIVATE)
        yield url


@pytest.fixture
def runtime(docker_runtime, node_id):
    return docker_runtime(node_id)


def task_of(node_id, script, name="t", **fields):
    container = ContainerSpec(
        name="main", command=["sh", "-c", script], **{"image": IMAGE, **fields}
    )
    container.host.no_network = True
    spec = TaskSpec(containers=[container])
    return Task(id=f"{node_id}{name}", service_name=name, slot=1, node_id=node_id, spec=spec)


async def exit_code(runtime, task, dependencies=NOTHING, container=""):
    await runtime.prepare(task, dependencies)
    await runtime.start(task.id, container)
    return (await runtime.wait(task.id, container)).code


# --- userns-remap and CDI


@pytest.mark.parametrize(("user", "namespace"), [(0, ""), (1000, ""), (1000, "host")])
async def test_the_owner_reads_a_secret_with_mode_0400(runtime, node_id, user, namespace):
    secret = Secret(id="s", spec=SecretSpec(name="key", data=b"hush"))
    reference = {"id": "s", "name": "key", "target": "/key", "mode": 0o400, "uid": user, "gid": 7}
    script = f'[ "$(cat /key) $(stat -c %u:%g /key)" = "hush {user}:7" ]'
    task = task_of(node_id, script, user=str(user), secrets=[reference])
    task.spec.containers[0].host.user_namespace = namespace
    assert await exit_code(runtime, task, Dependencies({}, {"s": secret}, {})) == 0


async def test_a_new_bind_directory_and_an_fs_group_have_the_containers_ids(
    runtime, node_id, docker_host
):
    path = f"{Path(docker_host.removeprefix('unix://')).parent}/bind"
    await runtime.create_path(NewPath(path=path))
    mounts = [
        {"type": MOUNT_TYPE_BIND, "source": path, "target": "/bind"},
        {"type": MOUNT_TYPE_EPHEMERAL, "source": "scratch", "target": "/scratch"},
    ]
    task = task_of(node_id, "touch /bind/new && [ $(stat -c %g /scratch) = 2000 ]", mounts=mounts)
    task.spec.pod.fs_group = 2000
    assert await exit_code(runtime, task, container="main") == 0


@pytest.mark.skipif(not HAS_CDI, reason="the system's engine may be too old")
async def test_a_cdi_name_gives_the_container_its_device(runtime, node_id):
    requests = cdi_requests(["example.com/gpu=all"])
    task = task_of(node_id, '[ "$HAS_GPU" = 1 ]', device_requests=requests)
    assert await exit_code(runtime, task) == 0


# --- logins


@pytest.fixture
def docker_login(tmp_path, monkeypatch):
    """Return a function that changes the password, and logs the host in with the new one."""
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))

    def renew(password):
        monkeypatch.setitem(PASSWORDS, "robot", password)
        entry = {"auth": base64.b64encode(f"robot:{password}".encode()).decode()}
        (tmp_path / "config.json").write_text(json.dumps({"auths": {REGISTRY: entry}}))

    return renew


@pytest.fixture
def pull(runtime, node_id):
    async def pull(name, password=""):
        task = task_of(node_id, "true", name, image=PRIVATE, pull_policy=PULL_POLICY_ALWAYS)
        stored = {REGISTRY: stored_login(password)} if password else {}
        await runtime.prepare(task, Dependencies({}, {}, {}, registries=stored))
        assert PRIVATE in dict((await runtime.inspect(task.id)).image_digests)

    return pull


def stored_login(password):
    return RegistryCredential(registry=REGISTRY, username="robot", password=password.encode())


async def test_a_stored_login_works_with_tokens(pull, docker_host, docker_login):
    with pytest.raises(ImageMissing) as refused:
        await pull("anonymous")
    assert f"swarmpy registry login {REGISTRY}" in refused.value.remedy
    with pytest.raises(ImageMissing) as refused:
        await pull("wrong", "expired")
    assert "that robot has access" in refused.value.remedy
    await pull("right", "first")
    with contextlib.closing(DockerImageResolver(docker_host)) as resolver:
        await resolver.verify_login(stored_login("first"))
        with pytest.raises(InvalidInput, match="refused the login of robot"):
            await resolver.verify_login(stored_login("expired"))


async def test_the_hosts_login_is_read_for_each_pull_and_replaces_a_refused_one(
    pull, docker_host, docker_login
):
    with contextlib.closing(DockerImageResolver(docker_host)) as resolver:
        for password in ("first", "second"):
            docker_login(password)
            await pull(password)
            found = await resolver.look_up(PRIVATE, None)
        await pull("fallback", "first")
        assert await resolver.look_up(PRIVATE, stored_login("first")) == found


async def test_a_credential_helper_is_asked_for_each_pull(
    pull, docker_login, tmp_path, monkeypatch
):
    helper = tmp_path / "docker-credential-cloud"
    helper.write_text(
        f'#!/bin/sh\n[ "$1 $(cat)" = "get {REGISTRY}" ] && [ "$HOME" ] && cat {tmp_path}/answer\n'
    )
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.delenv("HOME", raising=False)
    (tmp_path / "config.json").write_text(json.dumps({"credHelpers": {REGISTRY: "cloud"}}))
    with pytest.raises(ImageMissing, match="the pull failed"):  # as an anonymous pull
        await pull("broken")
    for password in ("second", "third"):
        monkeypatch.setitem(PASSWORDS, "robot", password)
        (tmp_path / "answer").write_text(json.dumps({"Username": "robot", "Secret": password}))
        await pull(password)
