"""Reviews, built-in objects, written endpoints and statuses, and the paths outside the API."""

import pytest

from tests.e2e.cluster import until
from tests.kubernetes.reference.client import MERGE, manifest

RBAC = "rbac.authorization.k8s.io"
ACCESS = "/apis/authorization.k8s.io/v1"
TOKEN_REVIEWS = "/apis/authentication.k8s.io/v1/tokenreviews"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def account(server, namespace, name, cluster_role="", **token_spec):
    """Create a ServiceAccount and return a token."""
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    server.must("POST", accounts, manifest("v1", "ServiceAccount", name))
    if cluster_role:
        binding = manifest(
            f"{RBAC}/v1",
            "ClusterRoleBinding",
            f"{namespace}-{name}",
            roleRef={"apiGroup": RBAC, "kind": "ClusterRole", "name": cluster_role},
            subjects=[{"kind": "ServiceAccount", "name": name, "namespace": namespace}],
        )
        server.must("POST", f"/apis/{RBAC}/v1/clusterrolebindings", binding)
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": token_spec}
    return server.must("POST", f"{accounts}/{name}/token", request)["status"]["token"]


@pytest.fixture
def accounts(servers, namespace):
    """Server name -> the tokens of accounts with different roles."""
    roles = {"delegator": "system:auth-delegator", "monitor": "system:monitoring", "plain": ""}
    yield {
        server.name: {name: account(server, namespace, name, role) for name, role in roles.items()}
        for server in servers
    }
    for name in ("delegator", "monitor"):
        servers.must("DELETE", f"/apis/{RBAC}/v1/clusterrolebindings/{namespace}-{name}")


def test_reviews_and_metrics_need_their_permissions(servers, namespace, accounts):
    local = f"{ACCESS}/namespaces/{namespace}/localsubjectaccessreviews"
    question = {"user": "u", "resourceAttributes": {"namespace": namespace, "verb": "get"}}

    def codes(server):
        return {
            name: [
                server.with_token(token)(*request, accept="*/*").code
                for request in (
                    ("POST", TOKEN_REVIEWS, {"spec": {"token": "x"}}),
                    ("POST", f"{ACCESS}/subjectaccessreviews", {"spec": question}),
                    ("POST", local, {"spec": question}),
                    ("GET", "/metrics"),
                    ("GET", "/readyz"),
                )
            ]
            for name, token in accounts[server.name].items()
        }

    assert servers.agree(codes) == {
        "delegator": [201, 201, 403, 403, 200],
        "monitor": [403, 403, 403, 200, 200],
        "plain": [403, 403, 403, 403, 200],
    }


@pytest.mark.long
def test_access_reviews_give_the_same_answers(servers, namespace, accounts):
    prefix = f"system:serviceaccount:{namespace}"
    subjects = (
        {"user": f"{prefix}:delegator"},
        {"user": f"{prefix}:monitor", "groups": ["system:authenticated"]},
        {"user": "system:anonymous", "groups": ["system:unauthenticated"]},
        {"groups": ["system:masters"]},
        {},
    )
    reviews = {"verb": "create", "resource": "tokenreviews"}
    questions = (
        {"resourceAttributes": reviews},
        {"resourceAttributes": reviews | {"group": "authentication.k8s.io"}},
        {"resourceAttributes": {"verb": "get", "resource": "nodes", "subresource": "metrics"}},
        {"resourceAttributes": {"verb": "get", "resource": "pods", "namespace": namespace}},
        {"resourceAttributes": {"verb": "get", "resource": "pods", "namespace": "other"}},
        *(
            {"nonResourceAttributes": {"verb": verb, "path": path}}
            for verb, path in (("get", "/metrics"), ("put", "/metrics"), ("get", "/readyz/ping"))
        ),
        {},
    )

    def answers(server):
        replies = (
            server("POST", f"{ACCESS}/{url}subjectaccessreviews", {"spec": subject | question})
            for url in ("", f"namespaces/{namespace}/local")
            for subject in subjects
            for question in questions
        )
        return [one.body["status"]["allowed"] if one.ok else one.code for one in replies]

    assert set(servers.agree(answers)) == {True, False, 422}


def test_token_reviews_name_the_same_user(servers, namespace):
    def review(server, token, *audiences):
        spec = {"token": token, "audiences": audiences}
        status = server.must("POST", TOKEN_REVIEWS, {"spec": spec})["status"]
        user = status["user"] | {"extra": sorted(status["user"].get("extra", ()))}
        return status.get("authenticated", False), user, audiences and status.get("audiences")

    def scenario(server):
        token = account(server, namespace, "a")
        other = account(server, namespace, "b", audiences=["vault"])
        cases = ((token,), (other, "x", "vault"), (token, "vault"), (other,), (token[:-4],))
        return [review(server, *case) for case in cases]

    assert [valid for valid, *_ in servers.agree(scenario)] == [True, True, False, False, False]


def test_the_built_in_objects_are_the_same(servers):
    names = ("auth-delegator", "basic-user", "discovery", "public-info-viewer")
    role = "namespaces/kube-system/roles/extension-apiserver-authentication-reader"
    for path in (role, *(f"clusterroles/system:{name}" for name in names)):
        servers.agree(lambda one, path=path: one.must("GET", f"/apis/{RBAC}/v1/{path}")["rules"])
    for name in ("system-cluster-critical", "system-node-critical"):
        path = f"/apis/scheduling.k8s.io/v1/priorityclasses/{name}"
        servers.agree(lambda server, path=path: server.must("GET", path)["value"])

    def api_service(server):
        service = server.must("GET", "/api/v1/namespaces/default/services/kubernetes")
        [port] = service["spec"]["ports"]
        return service["metadata"]["labels"], service["spec"]["type"], port["name"], port["port"]

    servers.agree(api_service)
    endpoints = servers.swarmpy.must("GET", "/api/v1/namespaces/default/endpoints/kubernetes")
    [subset] = endpoints["subsets"]
    address = f"{subset['addresses'][0]['ip']}:{subset['ports'][0]['port']}"
    assert address in servers.swarmpy.kubeconfig.read_text()


def test_kube_system_keeps_its_uid(servers):
    def scenario(server):
        path = "/api/v1/namespaces/kube-system"
        before = server.must("GET", path)["metadata"]["uid"]
        server.must("POST", f"{path}/configmaps", manifest("v1", "ConfigMap", "first"))
        server.must("DELETE", f"{path}/configmaps/first")
        return server.must("GET", path)["metadata"]["uid"] == before, server("DELETE", path).ok

    assert servers.agree(scenario) == [True, False]


def test_a_health_check_is_plain_text(servers):
    for path in ("/healthz", "/livez", "/readyz", "/healthz/ping", "/livez/ping", "/readyz/ping"):
        assert servers.same("GET", path, accept="*/*").body == b"ok"


def test_endpoints_are_validated_and_stored(servers, namespace):
    core = f"/api/v1/namespaces/{namespace}/endpoints"
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"

    def subsets(name, ip="192.0.2.7", ports=({"port": 80},), **more):
        subset = {"addresses": [{"ip": ip, **more}], "ports": ports}
        return "POST", core, manifest("v1", "Endpoints", name, subsets=[subset])

    def sliced(name, ip="192.0.2.7", **fields):
        defaults = {"addressType": "IPv4", "endpoints": [{"addresses": [ip]}], "ports": [{}]}
        body = manifest("discovery.k8s.io/v1", "EndpointSlice", name, **defaults | fields)
        return "POST", slices, body

    for request in (
        ("POST", core, manifest("v1", "Endpoints", "lock", {"annotations": {"leader": "a"}})),
        ("PATCH", f"{core}/lock", {"metadata": {"annotations": {"leader": "b"}}}, MERGE),
        ("PATCH", f"{core}/lock", {"metadata": {"resourceVersion": "1"}}, MERGE),
        subsets("valid", hostname="db-0"),
        *(subsets("a", ip) for ip in ("127.0.0.1", "169.254.0.9", "0.0.0.0", "::1", "db")),
        subsets("a", hostname="a.b"),
        subsets("a", ports=[{"port": 0}]),
        subsets("a", ports=[{"port": 1}, {"port": 2}]),
        sliced("valid"),
        sliced("a", "127.0.0.1"),
        sliced("a", "2001:db8::1"),
        sliced("a", endpoints=[{"addresses": []}]),
        sliced("a", ports=[{"port": 1}, {"port": 2}]),
        ("PATCH", f"{slices}/valid", {"addressType": "FQDN"}, MERGE),
    ):
        expected, actual = (server(*request) for server in servers)
        assert actual.code == expected.code, (request, actual.body, expected.body)
        for field in ("subsets", "ports") if actual.ok else ():
            assert actual.body.get(field) == expected.body.get(field)


def test_a_service_has_addresses_finalizers_and_a_writable_status(servers, namespace):
    path = f"/api/v1/namespaces/{namespace}/services"
    status = {"loadBalancer": {"ingress": [{"hostname": "example.com"}]}}

    def scenario(server):
        spec = {"type": "NodePort", "ports": [{"port": 18443}]}
        service = manifest("v1", "Service", "a", {"finalizers": ["example.com/a"]}, spec=spec)
        created = server.must("POST", path, service)["spec"]
        server.must("PATCH", f"{path}/a", {"spec": {"type": "LoadBalancer"}}, MERGE)
        server.must("PATCH", f"{path}/a/status", {"status": status}, MERGE)
        server.must("DELETE", f"{path}/a")
        held = server.must("GET", f"{path}/a")
        server.must("PATCH", f"{path}/a", {"metadata": {"finalizers": None}}, MERGE)
        return (
            (created["clusterIP"] > "", created["ports"][0]["nodePort"] > 0),
            (held["status"], "deletionTimestamp" in held["metadata"]),
            server("GET", f"{path}/a").code,
        )

    assert servers.agree(scenario) == [[True, True], [status, True], 404]
    table = "application/json;as=Table;g=meta.k8s.io;v=v1"
    assert servers.swarmpy("GET", path, accept=table).ok


def test_openapi_v2_describes_the_same_types(servers):
    properties = {
        "size": {"type": "integer", "default": 1},
        "port": {"x-kubernetes-int-or-string": True},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "note": {"type": "string", "nullable": True},
        "tags": {"type": "array", "items": {"type": "string"}},
    }
    schema = {
        "type": "object",
        "properties": {"spec": {"type": "object", "properties": properties}},
    }
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    spec = {"group": "v2.example", "scope": "Cluster", "versions": [version]}
    spec["names"] = {"kind": "Gadget", "plural": "gadgets"}
    name = "gadgets.v2.example"
    body = manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec=spec)
    servers.must("POST", DEFINITIONS, body)

    def definitions(server):
        def fetch():
            return server.must("GET", "/openapi/v2")["definitions"]

        until(lambda: "example.v2.v1.Gadget" in fetch(), 60, "the definition is published")
        return fetch()

    def shape(schema, known, path="", seen=()):
        """Yield the type that Terraform derives for each field."""
        if reference := schema.get("$ref", "").rpartition("/")[2]:
            if reference not in seen:
                yield from shape(known[reference], known, path, (*seen, reference))
            return
        yield path, schema.get("type"), schema.get("format")
        inner = schema.get("items", schema.get("additionalProperties"))
        for key, one in (
            schema.get("properties", {}) | ({} if inner is None else {"*": inner})
        ).items():
            yield from shape(one, known, f"{path}.{key}", seen)

    try:
        expected, actual = map(definitions, servers)
        stored = {"status": {"storedVersions": ["v1"]}}
        for reply in servers.must("PATCH", f"{DEFINITIONS}/{name}/status", stored, MERGE):
            assert reply["status"]["storedVersions"] == ["v1"]
    finally:
        servers.must("DELETE", f"{DEFINITIONS}/{name}")
    key = "x-kubernetes-group-version-kind"
    kinds = [name for name in actual if key in actual[name] and name in expected]
    assert len(kinds) > 30
    assert all(expected[name][key][0] in actual[name][key] for name in kinds)
    ours, theirs = (
        {field for name in kinds for field in shape(known[name], known, name)}
        for known in (actual, expected)
    )
    assert theirs - ours == set()
    # The reference may be older than the schema, whose other fields test_schema.py checks.
    assert {path for path, *_ in ours - theirs if not path.startswith("io.k8s.")} == set()
