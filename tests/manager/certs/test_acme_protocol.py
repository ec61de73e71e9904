"""The ACME client against Pebble, and against a stub for what Pebble 2.4 lacks: ARI and limits."""

import base64
import datetime as dt
import json
import time
from http.server import BaseHTTPRequestHandler

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from swarmpy.core.routes.hosts.host_certificates import OrderFailed
from swarmpy.core.routes.table import IngressTable, ingress_table
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.manager.certs.acme import AcmeAccount, RenewalInfo, certificate_id, parse_retry_after
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, AcmeSettings
from swarmpy.security.host_certificate import read_host_certificate
from swarmpy.security.keys import pem_of_key
from tests.ingress.support.harness import run_worker
from tests.support.servers.http_server import serve_http
from tests.support.servers.pebble import is_installed, pebble

pytestmark = pytest.mark.slow

HOST = "shop.example"
PRIVATE_KEY = ec.generate_private_key(ec.SECP256R1())
KEY, ACCOUNT_KEY = pem_of_key(PRIVATE_KEY), pem_of_key(ec.generate_private_key(ec.SECP256R1()))
CERTIFICATE_ID = "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE"  # the example in RFC 9773, 4.1
CHAIN = (
    x509.CertificateBuilder(
        x509.Name([]),
        x509.Name([]),
        PRIVATE_KEY.public_key(),
        0x87654321,
        dt.datetime(2030, 1, 1, tzinfo=dt.UTC),
        dt.datetime(2030, 4, 1, tzinfo=dt.UTC),
    )
    .add_extension(
        x509.AuthorityKeyIdentifier(
            bytes.fromhex("69885B6B87464041E1B37B847BA0AE2CDE01C8D4"), None, None
        ),
        critical=False,
    )
    .sign(PRIVATE_KEY, hashes.SHA256())
    .public_bytes(serialization.Encoding.PEM)
)
DATE = "Wed, 21 Oct 2026 07:28:00 GMT"


def problem(status, kind, **headers):
    return status, {"type": f"urn:ietf:params:acme:error:{kind}", "detail": kind}, headers


@pytest.fixture
def stub():
    """A server that gives the responses in `script`, by path, before its normal ones."""

    class Stub(BaseHTTPRequestHandler):
        script, orders = {}, []

        def do_GET(self):
            base = f"http://{self.headers['Host']}"
            names = ("newNonce", "newAccount", "newOrder", "renewalInfo")
            normal = {
                "/directory": (200, {name: f"{base}/{name}" for name in names}, {}),
                "/newNonce": (200, {}, {}),
                "/newAccount": (201, {"status": "valid"}, {"Location": f"{base}/account"}),
                "/newOrder": (201, {"status": "ready", "authorizations": []}, {}),
            }
            scripted = self.script.get(self.path)
            status, body, headers = scripted.pop(0) if scripted else normal[self.path]
            self.send_response(status)
            for name, value in {"Replay-Nonce": "bm9uY2U", **headers}.items():
                self.send_header(name.replace("_", "-"), value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(json.dumps(body).encode())

        do_HEAD = do_GET  # noqa: N815

        def do_POST(self):
            payload = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["payload"]
            if self.path == "/newOrder":
                self.orders.append(json.loads(base64.urlsafe_b64decode(payload + "==")))
            self.do_GET()

        def log_message(self, *_):
            pass

    with serve_http(Stub) as address:
        Stub.account = AcmeAccount(
            AcmeSettings(directory=f"http://{address}/directory"), ACCOUNT_KEY
        )
        yield Stub


@pytest.mark.parametrize(
    ("value", "expected"),
    [("120", 120), ("Wed, 21 Oct 2026 08:28:00 GMT", 3600), ("Wed, 21 Oct 2020 08:28:00 GMT", 0),
     ("-5", None), ("soon", None), ("", None), (None, None)],
)  # fmt: skip
def test_retry_after_is_seconds_or_a_date(value, expected):
    assert parse_retry_after(value, DATE) == expected


@pytest.mark.parametrize(
    ("path", "status"), [("/newOrder", 429), ("/newAccount", 429), ("/directory", 503)]
)
def test_a_refusal_carries_its_retry_after(stub, path, status):
    stub.script[path] = [problem(status, "rateLimited", Retry_After="7200")]
    with pytest.raises(OrderFailed, match="rateLimited") as raised:
        stub.account.order(HOST, KEY, by_http=False, replaces=CHAIN)
    assert raised.value.retry_after_s == 7200
    assert len(stub.orders) <= 1


@pytest.mark.parametrize(
    "refusal", [None, problem(409, "alreadyReplaced"), problem(400, "malformed")]
)
def test_a_renewal_names_the_old_certificate_unless_the_server_rejects_that(stub, refusal):
    stub.script["/newOrder"] = [refusal] if refusal else []
    stub.account.order(HOST, KEY, by_http=False, replaces=CHAIN)
    assert [order.get("replaces") for order in stub.orders] == [
        CERTIFICATE_ID,
        *[None] * bool(refusal),
    ]
    assert stub.orders[0]["identifiers"] == [{"type": "dns", "value": HOST}]


def test_the_renewal_window_is_read_and_an_invalid_one_is_an_error(stub):
    assert certificate_id(CHAIN) == CERTIFICATE_ID
    start, end = "2030-03-01T00:00:00Z", "2030-03-01T02:00:00.123456789+01:00"
    stub.script[f"/renewalInfo/{CERTIFICATE_ID}"] = [
        (200, {"suggestedWindow": {"start": start, "end": end}}, {"Retry-After": "21600"}),
        (200, {"suggestedWindow": {"start": end, "end": start}}, {}),
        (200, [], {}),
        problem(404, "malformed"),
    ]
    assert stub.account.renewal_info(CHAIN) == RenewalInfo((1898553600000, 1898557200123), 21600)
    for _ in range(3):
        info = stub.account.renewal_info(CHAIN)
        assert (info.window_ms, bool(info.error)) == (None, True)


@pytest.mark.skipif(not is_installed(), reason="needs Debian's package pebble")
def test_pebble_issues_a_certificate_only_with_the_right_external_account(tmp_path):
    secret = base64.urlsafe_b64encode(bytes(range(200, 232))).decode().rstrip("=")
    with (
        run_worker(IngressTable()) as router,
        pebble(tmp_path, router.tls_port, external_accounts={"kid-1": secret}) as settings,
    ):
        with pytest.raises(OrderFailed, match="--eab-key-id"):
            AcmeAccount(settings, ACCOUNT_KEY).order(HOST, KEY, by_http=False)
        wrong = AcmeExternalAccount(key_id="kid-1", hmac_key=secret.lower())
        with pytest.raises(OrderFailed, match=r"(?i)external") as raised:
            AcmeAccount(settings, ACCOUNT_KEY, wrong).order(HOST, KEY, by_http=False)
        assert wrong.hmac_key not in raised.value.message
        external = AcmeExternalAccount(key_id="kid-1", hmac_key=secret)
        account = AcmeAccount(settings, ACCOUNT_KEY, external)
        order = account.order(HOST, KEY, by_http=False, replaces=CHAIN)
        table = ingress_table([], [], [order.challenge])
        router.router.config.update(diff_tables(IngressTable(), table))
        router.certificates.update(table.certificates)
        chain = account.finish(order, time.time())
        assert read_host_certificate(chain, KEY, time.time()).names == (HOST,)
        assert not account.renewal_info(chain).error
