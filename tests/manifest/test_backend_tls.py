"""Routes to tasks that expect TLS, in a Compose file and in its export."""

import json
import ssl
from contextvars import copy_context
from pathlib import Path

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT, Checkout
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.manifest.load import load_stack, load_stack_text
from swarmpy.pb.http_pb2 import HTTP_VERSION_1, HTTP_VERSION_2, BackendTls
from tests.ingress.support.certificates import certificate
from tests.manifest.test_traefik_labels import RULE, compose

FILE = "services:\n  web: {{image: i, ports: {ports}, x-swarmpy: {{ingress: {ingress}}}}}\n"
CERTIFICATE = certificate("unifi.test")
PEM, KEY = CERTIFICATE.chain_pem.decode(), CERTIFICATE.key_pem.decode()
INLINE = f"{{content: {json.dumps(PEM)}}}"
BALANCER = "http.services.s.loadbalancer."


def load_text(text):
    return load_stack_text(text, name="shop", deployed={})


def load(ingress, ports="[]"):
    return load_text(FILE.format(ingress=ingress, ports=ports)).spec


def load_with_ca(directory, data, name="./ca.pem"):
    (directory / "ca.pem").write_bytes(data)
    path = directory / "compose.yaml"
    path.write_text(FILE.format(ingress=f"{{backend_tls: {{ca: {name}}}}}", ports="[]"))
    return load_stack([path], name="shop", environment={}).spec


def tls_of(backend):
    return backend.tls if backend.HasField("tls") else None


def assert_survives_an_export(spec):
    text, missing = export_stack_file(spec)
    assert not missing
    assert load_text(text).spec.routes == spec.routes


@pytest.mark.parametrize(
    ("ingress", "version", "port", "tls"),
    [
        ("{protocol: http}", HTTP_VERSION_1, 80, None),
        ("{protocol: grpc}", HTTP_VERSION_2, 80, None),
        ("{protocol: https}", HTTP_VERSION_1, 443, BackendTls()),
        ("{protocol: https, port: 8443}", HTTP_VERSION_1, 8443, BackendTls()),
        ("{backend_tls: {}}", HTTP_VERSION_1, 443, BackendTls()),
        ("{protocol: grpc, backend_tls: {}}", HTTP_VERSION_2, 443, BackendTls()),
        pytest.param(
            f"{{backend_tls: {{ca: {INLINE}, server_name: bücher.test}}}}",
            HTTP_VERSION_1,
            443,
            BackendTls(ca_pem=PEM, server_name="xn--bcher-kva.test"),
            id="ca",
        ),
    ],
)
def test_the_protocol_is_read_and_exported(ingress, version, port, tls):
    spec = load(ingress)
    (route,) = spec.routes
    (backend,) = route.backends
    assert (route.policy.version, backend.port, tls_of(backend)) == (version, port, tls)
    assert_survives_an_export(spec)


@pytest.mark.parametrize(("ports", "port"), [("[8443]", 8443), ("[8080, 8443]", 443)])
def test_the_only_port_of_a_service_is_the_default(ports, port):
    assert load("{protocol: https}", ports).routes[0].backends[0].port == port


def test_services_that_share_a_host_keep_their_own_protocols():
    spec = load_text("""
services:
  a: {image: i, x-swarmpy: {ingress: {host: a.test, weight: 1, protocol: https}}}
  b: {image: i, x-swarmpy: {ingress: {host: a.test, weight: 1, redirect_from: b.test}}}
""").spec
    assert [tls_of(one) for one in spec.routes[0].backends] == [BackendTls(), None]
    assert_survives_an_export(spec)


@pytest.mark.parametrize(
    ("ingress", "message"),
    [
        ("{protocol: http, backend_tls: {server_name: a}}", "combined with protocol http,"),
        ("{protocol: h2c, backend_tls: {}}", "combined with protocol h2c"),
        ("{protocol: [https]}", "one of http, https"),
        ("{backend_tls: true}", "a mapping"),
        ("{backend_tls: {verify: true}}", "verify"),
        ("{backend_tls: {ca: ./ca.pem}}", "files cannot be used here"),
        ("{backend_tls: {ca: null}}", "is empty"),
        ("{backend_tls: {ca: ''}}", "names no file"),
        ("{backend_tls: {ca: {content: ''}}}", "is empty"),
        ("{backend_tls: {server_name: 'a.test:443'}}", "a host name"),
        ("{backend_tls: {server_name: '*.test'}}", "a host name"),
    ],
)
def test_an_invalid_setting_causes_one_error(ingress, message):
    with pytest.raises(InvalidManifest, match=message) as error:
        load(ingress)
    assert error.value.message.count("services.web") == 1


@pytest.mark.parametrize(
    "data",
    [
        PEM.encode("utf-8-sig"),
        PEM.encode("utf-16"),
        PEM.replace("\n", "\r\n").encode(),
        PEM.replace("\n", " \n  ").rstrip().encode(),
    ],
    ids=["BOM", "UTF-16", "CRLF", "indented"],
)
def test_the_ca_is_stored_in_one_form(tmp_path, data):
    assert load_with_ca(tmp_path, data).routes[0].backends[0].tls.ca_pem == PEM


@pytest.mark.parametrize("encoding", ["utf-8-sig", "cp1252"])
def test_a_bundle_may_have_comments(tmp_path, encoding):
    other = certificate("other.test").chain_pem.decode()
    spec = load_with_ca(tmp_path, f"# Büro\n{PEM}".encode(encoding) + other.encode(encoding))
    stored = spec.routes[0].backends[0].tls.ca_pem
    assert stored.isascii()
    assert stored.endswith(PEM + other)
    assert_survives_an_export(spec)


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"\n", "is empty"),
        ((PEM + KEY).encode(), "contains a private key"),
        (ssl.PEM_cert_to_DER_cert(PEM), "PEM format"),
        (PEM[:200].encode(), "PEM format"),
        ((PEM + PEM[:200]).encode(), "PEM format"),
        (PEM.encode() * 200, "at most 64 KiB"),
    ],
    ids=["empty", "key", "DER", "truncated", "second truncated", "large"],
)
def test_an_unusable_ca_is_refused(tmp_path, data, message):
    with pytest.raises(InvalidManifest, match=message) as error:
        load_with_ca(tmp_path, data)
    assert KEY.splitlines()[1] not in error.value.message


def test_the_ca_of_a_git_commit_must_be_in_its_repository(tmp_path):
    root = tmp_path / "repository"
    root.mkdir()
    (tmp_path / "outside.pem").write_text(PEM)
    context = copy_context()
    context.run(CHECKOUT.set, Checkout(root, Path("/none")))
    assert context.run(load_with_ca, root, PEM.encode()).routes[0].backends[0].tls.ca_pem == PEM
    with pytest.raises(InvalidManifest, match="outside the repository"):
        context.run(load_with_ca, root, PEM.encode(), "../outside.pem")


@pytest.mark.parametrize(
    "labels",
    [
        [RULE, f"{BALANCER}server.scheme=https", f"{BALANCER}server.port=8443"],
        ["frontend.rule=Host:a.example", "protocol=https", "port=8443"],
    ],
)
def test_traefik_labels_select_https(labels):
    loaded = load_text(compose(*labels))
    (backend,) = loaded.spec.routes[0].backends
    assert (backend.port, tls_of(backend)) == (8443, BackendTls())
    assert not loaded.warnings
    assert_survives_an_export(loaded.spec)


def test_a_servers_transport_that_skips_the_check_only_warns():
    labels = f"{BALANCER}server.scheme=https", f"{BALANCER}serversTransport=skip-verify@file"
    loaded = load_text(compose(RULE, *labels))
    assert tls_of(loaded.spec.routes[0].backends[0]) == BackendTls()
    (warning,) = loaded.warnings
    assert "certificate is not checked" in warning
