"""What the comparisons cannot show: the CLI's strictness, permissions, and old API versions."""

import json

from tests.e2e.cluster import until
from tests.kubernetes.reference.client import APPLY, MERGE, manifest
from tests.kubernetes.reference.probes import WORKLOAD, Api
from tests.kubernetes.reference.sequences import GROUP


def test_the_cli_refuses_an_unknown_field_and_accepts_an_invalid_label(swarm, servers, namespace):
    apply = (1, "apply", "-n", namespace, "-f", "-")
    unknown = json.dumps(manifest("v1", "ConfigMap", "a", newer=1))
    assert "unknown key 'newer'" in swarm.swarmpy(*apply, stdin=unknown, code=2).stderr
    labeled = manifest("v1", "ConfigMap", "a", {"labels": {"team": "a b"}})
    swarm.swarmpy(*apply, stdin=json.dumps(labeled))
    api = Api(servers.swarmpy, namespace)
    assert api.patch("ConfigMap", "a", {"data": {"a": "b"}}).code == 200
    assert api.patch("ConfigMap", "a", {"metadata": {"labels": {"other": "a b"}}}).code == 422


def test_a_conflict_has_the_message_that_controllers_look_for(servers, namespace):
    def conflict(server):
        api = Api(server, namespace)
        stale = {"metadata": {"resourceVersion": api.create("ConfigMap").version}}
        api.patch("ConfigMap", "a", {"data": {"a": "b"}})
        return api.patch("ConfigMap", "a", stale).body

    assert servers.agree(conflict)["code"] == 409


def test_an_error_of_the_leaders_validation_names_its_field(servers, namespace):
    pod = {"containers": [{"name": "main"}]}
    status = Api(servers.swarmpy, namespace).create("Pod", spec=pod).body
    assert (status["code"], status["details"]["kind"]) == (422, "Pod")
    assert [cause["field"] for cause in status["details"]["causes"]] == ["spec.containers[0].image"]


def test_an_account_needs_the_right_to_scale_a_custom_resource(servers, gadgets, namespace):
    rbac = "rbac.authorization.k8s.io"
    rules = [
        {"apiGroups": [GROUP], "resources": ["gadgets"], "verbs": ["get"]},
        {"apiGroups": [GROUP], "resources": ["gadgets/scale"], "verbs": ["update", "patch"]},
    ]
    binding = {
        "roleRef": {"apiGroup": rbac, "kind": "Role", "name": "a"},
        "subjects": [{"kind": "ServiceAccount", "name": "a", "namespace": namespace}],
    }

    def scale(server):
        admin, root = Api(server, namespace), f"/apis/{rbac}/v1/namespaces/{namespace}"
        admin.create("ServiceAccount")
        admin.create("Gadget")
        server.must("POST", f"{root}/roles", manifest(f"{rbac}/v1", "Role", "a", rules=rules))
        server.must(
            "POST", f"{root}/rolebindings", manifest(f"{rbac}/v1", "RoleBinding", "a", **binding)
        )
        request = manifest("authentication.k8s.io/v1", "TokenRequest", "a", spec={})
        token = server.must("POST", admin.path("ServiceAccount", "a", "token"), request)
        api = Api(server.with_token(token["status"]["token"]), namespace)
        until(lambda: api.get("Gadget", "a").ok, 30, "the role takes effect")
        return [
            api.patch("Gadget", "a/scale", {"spec": {"replicas": 4}}).code,
            api.patch("Gadget", "a", {"spec": {"size": 5}}).outcome(),
            api.get("Gadget", "a").body["spec"]["size"],
        ]

    scaled, (changed, *_), size = servers.agree(scale)
    assert (scaled, changed, size) == (200, 403, 4)


def test_an_old_deployment_keeps_the_rollout_defaults_of_its_version(servers, namespace):
    path = f"/apis/extensions/v1beta1/namespaces/{namespace}/deployments"
    servers.swarmpy.must(
        "POST", path, manifest("extensions/v1beta1", "Deployment", "a", spec=WORKLOAD)
    )
    spec = Api(servers.swarmpy, namespace).get("Deployment", "a").body["spec"]
    assert spec["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 1}
    assert spec["progressDeadlineSeconds"] == 2**31 - 1


def test_a_write_to_scale_takes_only_a_field_that_has_an_owner(servers, gadgets, namespace):
    def owners(server, name, spec):
        url = f"/apis/{GROUP}/v1/namespaces/{namespace}/gadgets/{name}"
        gadget = manifest(f"{GROUP}/v1", "Gadget", name, spec=spec)
        server.must("PATCH", f"{url}?fieldManager=first", gadget, APPLY)
        server.must("PATCH", f"{url}/scale?fieldManager=scaler", {"spec": {"replicas": 5}}, MERGE)
        entries = server.must("GET", url)["metadata"]["managedFields"]
        return sorted(one["manager"] for one in entries)

    assert servers.agree(lambda server: owners(server, "a", {"color": "red"})) == ["first"]
    assert servers.agree(lambda server: owners(server, "b", {"size": 2})) == ["scaler"]


def test_a_wrong_type_in_an_apply_is_a_bad_request(servers, gadgets, namespace):
    url = f"/apis/{GROUP}/v1/namespaces/{namespace}/gadgets"
    gadget = manifest(f"{GROUP}/v1", "Gadget", "a", spec={"size": "2"})
    assert [server("POST", url, gadget).code for server in servers] == [422, 422]
    reply = servers.swarmpy("PATCH", f"{url}/a?fieldManager=first", gadget, APPLY)
    assert reply.code == 400
    assert "spec.size" in reply.body["message"]
