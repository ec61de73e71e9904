"""Every client accepts a CA from a plain `openssl req -x509`, and still refuses an unknown one.

Such a CA has no key usage, which Python's default settings require. Each client runs in a new
process, because `relax_libraries` changes settings of the whole process.
"""

import os
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress

import pytest

pytestmark = pytest.mark.system

OPENSSL = """
key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
openssl req -x509 $key -subj "/CN=$1" -keyout ca.key -out ca.pem
openssl req $key -subj /CN=server -keyout key.pem -out server.csr
echo 'subjectAltName=IP:127.0.0.1,DNS:localhost' >names
openssl x509 -req -in server.csr -CA ca.pem -CAkey ca.key -extfile names -out cert.pem
"""
FOR_EACH_PORT = """
import contextlib, os, sys
ca = open("ca.pem", "rb").read()
{client}
for port in sys.argv[1:]:
    with contextlib.suppress(Exception):  # the servers send no response
        connect(port)
"""
CLIENTS = {
    "single sign-on": """
from swarmpy.manager.auth.oidc.provider import SsoSettings, connected
def connect(port):
    with connected(SsoSettings(issuer=f"https://localhost:{port}", ca_certificates_pem=ca)):
        pass
""",
    "ACME": """
from swarmpy.manager.certs.acme import AcmeAccount, AcmeSettings
def connect(port):
    settings = AcmeSettings(directory=f"https://localhost:{port}", ca_certificates_pem=ca)
    AcmeAccount(settings, open("key.pem", "rb").read()).renewal_info(b"")
""",
    "DNS provider": """
from swarmpy.manager.certs.dns_worker import change_record
os.environ["REQUESTS_CA_BUNDLE"] = "ca.pem"
def connect(port):
    options = {"auth_token": "token", "pdns_server": f"https://localhost:{port}"}
    request = {"provider": "powerdns", "options": options, "operation": "create"}
    change_record(request, "shop.test", "_acme-challenge.shop.test", "value")
""",
    "webhook": """
from swarmpy.manager.notifications.deliver import handle
os.environ["REQUESTS_CA_BUNDLE"] = "ca.pem"
def connect(port):
    url = f"jsons://localhost:{port}"
    handle({"action": "send", "url": url, "title": "a", "body": "b", "severity": 0})
""",
    "mail": """
from swarmpy.manager.notifications.deliver import handle
os.environ["SSL_CERT_FILE"] = "ca.pem"
def connect(port):
    url = f"mailtos://localhost:{port}?mode=ssl&from=a@shop.test&to=b@shop.test"
    handle({"action": "send", "url": url, "title": "a", "body": "b", "severity": 0})
""",
    "heartbeat": """
from swarmpy.manager.notifications.deliver import handle
os.environ["REQUESTS_CA_BUNDLE"] = "ca.pem"
def connect(port):
    handle({"action": "ping", "url": f"https://localhost:{port}"})
""",
    "registry": """
import certifi
certifi.where = lambda: "ca.pem"
from swarmpy.runtime.docker.images import head
head.origin_of = "https://{}".format  # a registry on this host is contacted without TLS
def connect(port):
    head.head_digest(f"localhost:{port}/shop:1", {})
""",
    "calls to the engine": """
from swarmpy.runtime.docker.client import engine_version
os.environ.update(DOCKER_CERT_PATH=".", DOCKER_TLS_VERIFY="1")
def connect(port):
    engine_version(f"tcp://localhost:{port}")
""",
    "streams from the engine": """
import socket
from swarmpy.runtime.docker.client import engine_tls
os.environ.update(DOCKER_CERT_PATH=".", DOCKER_TLS_VERIFY="1")
def connect(port):
    plain = socket.create_connection(("127.0.0.1", port))
    engine_tls("tcp://localhost").wrap_socket(plain, server_hostname="localhost").recv(1)
""",
    "forward auth": """
import socket
from swarmpy.ingress.worker.tls import _client_context
os.environ["SSL_CERT_FILE"] = "ca.pem"
def connect(port):
    plain = socket.create_connection(("127.0.0.1", port))
    context = _client_context(None, "http/1.1", checks_name=True)
    context.wrap_socket(plain, server_hostname="localhost").recv(1)
""",
}


@pytest.fixture(scope="module")
def authorities(tmp_path_factory):
    """Two directories, each with a CA and a server's certificate."""
    if not shutil.which("openssl"):
        pytest.skip("openssl is not installed")
    directories = [tmp_path_factory.mktemp(name) for name in ("trusted", "unknown")]
    for directory in directories:
        argv = ["sh", "-ec", OPENSSL, "sh", directory.name]
        subprocess.run(argv, cwd=directory, capture_output=True, check=True)
    return directories


@contextmanager
def tls_server(directory):
    """Yield a port, and a set with the results of its handshakes."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "cert.pem", directory / "key.pem")
    results = set()

    def serve(listener):
        with suppress(OSError):  # the listener was shut down
            while True:
                plain, _ = listener.accept()
                try:
                    context.wrap_socket(plain, server_side=True).close()
                    results.add("accepted")
                except ssl.SSLError as error:
                    results.add(error.reason)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, args=[listener])
        thread.start()
        try:
            yield str(listener.getsockname()[1]), results
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


@pytest.mark.parametrize("client", CLIENTS)
def test_a_ca_without_a_key_usage_is_accepted_only_if_it_is_trusted(authorities, client):
    trusted, unknown = authorities
    program = FOR_EACH_PORT.format(client=CLIENTS[client])
    with tls_server(trusted) as (first, of_trusted), tls_server(unknown) as (second, of_unknown):
        argv = [sys.executable, "-c", program, first, second]
        subprocess.run(argv, cwd=trusted, env={"PATH": os.environ["PATH"]}, check=True)
    assert of_trusted == {"accepted"}
    assert of_unknown == {"TLSV1_ALERT_UNKNOWN_CA"}
