"""The backend protocols and the hosts of an Ingress."""

import json

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.ingress_annotations import NGINX
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.pb.http_pb2 import HTTP_VERSION_1, HTTP_VERSION_2, BackendTls
from tests.kubernetes.test_ingress_annotations import encode_routes, routes_of


def manifest(annotations: dict[str, str], host: str = "a.test") -> str:
    backend = {"service": {"name": "web", "port": {"number": 443}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    named = {NGINX + name: value for name, value in annotations.items()}
    return json.dumps(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": "web", "annotations": named},
            "spec": {
                "tls": [{"hosts": [host]}],
                "rules": [{"host": host, "http": {"paths": paths}}],
            },
        }
    )


@pytest.mark.parametrize(
    ("annotations", "version", "tls"),
    [
        ({"backend-protocol": "GRPC"}, HTTP_VERSION_2, None),
        ({"backend-protocol": "HTTPS"}, HTTP_VERSION_1, BackendTls()),
        ({"backend-protocol": "https", "proxy-ssl-verify": "off"}, HTTP_VERSION_1, BackendTls()),
        (
            {"proxy-ssl-name": "web.test", "backend-protocol": "GRPCS"},
            HTTP_VERSION_2,
            BackendTls(server_name="web.test"),
        ),
    ],
)
def test_the_protocol_is_decoded_and_encoded(
    annotations: dict[str, str], version: int, tls: BackendTls | None
) -> None:
    (route,) = routes_of(manifest(annotations))
    (backend,) = route.backends
    assert route.policy.version == version
    assert (backend.tls if backend.HasField("tls") else None) == tls
    assert not load_objects([("it", manifest(annotations))]).warnings
    assert routes_of(encode_routes([route])) == [route]


@pytest.mark.parametrize(
    ("annotations", "message"),
    [
        ({"proxy-ssl-secret": "default/ca"}, "certificate is not checked"),
        ({"proxy-ssl-name": "$host"}, "not a fixed host name"),
        ({"proxy-ssl-name": "web.test", "backend-protocol": "HTTP"}, "without backend-protocol"),
    ],
)
def test_a_tls_setting_without_effect_causes_a_warning(
    annotations: dict[str, str], message: str
) -> None:
    text = manifest({"backend-protocol": "HTTPS", **annotations})
    (warning,) = load_objects([("it", text)]).warnings
    assert message in warning
    assert routes_of(text)[0].backends[0].tls == BackendTls()


def test_an_ingress_that_would_drop_a_ca_or_trusted_headers_is_rejected() -> None:
    (route,) = routes_of(manifest({}))
    route.backends[0].tls.ca_pem = "certificate"
    route.trusted_headers.append("Remote-User")
    with pytest.raises(InvalidManifest, match=r"backend_tls\.ca, trusted_headers, which"):
        routes_of(encode_routes([route]))


def test_hosts_with_non_ascii_letters_are_converted() -> None:
    (route,) = routes_of(manifest({"server-alias": "straße.test"}, host="bücher.test"))
    hosts = [host for match in route.matches for host in match.hosts]
    assert hosts == ["xn--bcher-kva.test", "xn--strae-oqa.test"]
    assert route.tls.cluster
