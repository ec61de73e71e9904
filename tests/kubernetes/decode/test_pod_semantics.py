"""From a pod manifest to what its container gets on the node."""

import pytest

from swarmpy.core.container.projected_files import expand_task, projected_files
from swarmpy.core.container.step import stop_grace_period_s
from swarmpy.core.model.kubernetes.first_release_pods import is_same_template
from swarmpy.errors import InvalidInput, TaskRefused
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import SecretSpec, TaskSpec
from swarmpy.runtime.docker.pod.pods import plan_member

SECRET = SecretSpec(entries={"A": b"pa$$word", "B": b"$(A)"})


def decode(container=None, warning="", **spec):
    spec["containers"] = [{"name": "c", "image": "app", **(container or {})}]
    metadata = {"name": "p", "namespace": "default", "annotations": {"up": "../$(X)"}}
    loaded = decode_object(
        apply_defaults({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    )
    assert [warning in text for text in loaded.warnings] == [True] * bool(warning), loaded.warnings
    return loaded.builder.stacks["default"].services[0].task


def on_node(spec, name="p"):
    task = Task(spec=spec, pod={"name": name, "service_variables": {"DB_SERVICE_HOST": "10.0.0.1"}})
    values = {".Task.Hostname": name}
    return expand_task(task, lambda _kind, _reference: SECRET, values).spec.containers[0]


def test_defaulted_fields_cause_no_warning():
    probe = {"httpGet": {"port": 80}}
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in "abcde"]
    spec = decode(
        {"ports": [{"containerPort": 80}], "livenessProbe": probe, "volumeMounts": mounts},
        securityContext={"fsGroup": 0, "fsGroupChangePolicy": "OnRootMismatch"},
        imagePullSecrets=[{"name": "login"}, {}],
        volumes=[
            {"name": "a"},
            {"name": "b", "hostPath": {"path": "/srv"}},
            {"name": "c", "secret": {"secretName": "s"}},
            {"name": "d", "projected": {"sources": [{"configMap": {"name": "m"}}]}},
            {"name": "e", "persistentVolumeClaim": {"claimName": "data"}},
        ],
    )
    assert spec.pod.HasField("fs_group")
    assert [reference.name for reference in spec.pod.pull_secrets] == ["default_login"]


def test_a_grace_period_of_zero_is_not_the_default():
    assert stop_grace_period_s(decode(terminationGracePeriodSeconds=0).containers[0]) == 0


def test_variables_are_expanded_in_order_and_sources_are_not():
    env = [
        {"name": "B", "valueFrom": {"secretKeyRef": {"name": "s", "key": "A"}}},
        {"name": "EARLY", "value": "$(X) $$(B) $(DB_SERVICE_HOST)"},
        {"name": "X", "value": "$(B)"},
        {"name": "UP", "valueFrom": {"fieldRef": {"fieldPath": "metadata.annotations['up']"}}},
    ]
    env_from = [{"secretRef": {"name": "s"}}, {"secretRef": {"name": "s"}, "prefix": "P"}]
    container = on_node(decode({"env": env, "envFrom": env_from, "args": ["$(PB)", "$$"]}))
    assert dict(container.environment) == {
        "A": "pa$$word",
        "B": "pa$$word",
        "PA": "pa$$word",
        "PB": "$(A)",
        "DB_SERVICE_HOST": "10.0.0.1",
        "EARLY": "$(X) $(B) 10.0.0.1",
        "X": "pa$$word",
        "UP": "../$(X)",
    }
    assert container.args == ["$(A)", "$"]


@pytest.mark.parametrize("source", [{"emptyDir": {}}, {"hostPath": {"path": "/srv"}}])
def test_a_sub_path_cannot_leave_its_volume(source):
    volumes = [{"name": "v", **source}]
    with pytest.raises(InvalidInput, match=r"subPath: found 'a/\.\./\.\.'"):
        decode(
            {"volumeMounts": [{"name": "v", "mountPath": "/m", "subPath": "a/../.."}]},
            volumes=volumes,
        )
    env = [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]
    mounts = [{"name": "v", "mountPath": "/m", "subPathExpr": "$(POD)"}]
    spec = decode({"env": env, "volumeMounts": mounts}, volumes=volumes)
    assert on_node(spec).mounts[0].sub_path == "p"
    with pytest.raises(TaskRefused, match="outside its volume"):
        on_node(spec, name="..")


def test_the_spec_that_the_first_release_stored_is_recognized():
    container = {
        "env": [{"name": "A", "value": "1"}],
        "readinessProbe": {"httpGet": {"port": 80}, "periodSeconds": 10},
        "volumeMounts": [
            {"name": "data", "mountPath": "/data", "subPath": "db"},
            {"name": "tmp", "mountPath": "/tmp", "subPath": "a/b"},
        ],
    }
    spec = {
        "securityContext": {"fsGroup": 7},
        "volumes": [
            {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
            {"name": "tmp", "emptyDir": {}},
        ],
    }
    released = TaskSpec(
        containers=[
            {
                "name": "c",
                "image": "app",
                "environment": {"A": "1"},
                "labels": {"up": "../$(X)"},
                "mounts": [
                    {"source": "default_data", "target": "/data"},
                    {"type": "MOUNT_TYPE_EPHEMERAL", "source": "tmp-a-b", "target": "/tmp"},
                ],
                "stop_grace_s": 30,
                "readiness_probe": {"http_get": {"port": 80}, "period_s": 10},
                "host": {"groups": ["7"]},
                "expands": True,
            }
        ],
        networks=[{"network": "pods"}],
        container_restart="CONTAINER_RESTART_ALWAYS",
    )
    assert is_same_template(released, decode(container, **spec))
    assert not is_same_template(released, decode(container | {"image": "app:2"}, **spec))
    assert not is_same_template(decode(container, **spec), decode(container, **spec))


def test_a_projected_volume_merges_secrets_and_skips_a_missing_optional_key():
    secrets = {"default_one": SECRET, "default_two": SecretSpec(entries={"C": b"c"})}
    absent = {"name": "two", "optional": True, "items": [{"key": "absent", "path": "D"}]}
    sources = [{"secret": one} for one in ({"name": "one"}, {"name": "two"}, absent)]
    spec = decode(
        {"volumeMounts": [{"name": "v", "mountPath": "creds"}]},
        volumes=[{"name": "v", "projected": {"sources": sources}}],
    )
    files = projected_files(spec.containers[0], lambda _, reference: secrets[reference.name], {})
    assert sorted(file.target for file in files) == ["/creds", "/creds/A", "/creds/B", "/creds/C"]


FILE_OR_CREATE = {"path": "/a", "type": "FileOrCreate"}
NO_ACCESS = {"secretName": "s", "defaultMode": 0}
SPREAD = {"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}


@pytest.mark.parametrize(
    ("container", "spec", "warning"),
    [
        ({}, {"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1Gi"}}]}, "sizeLimit: has no"),
        ({}, {"topologySpreadConstraints": [SPREAD | {"labelSelector": {}}]}, "labelSelector: has"),
        (
            {},
            {
                "topologySpreadConstraints": [
                    SPREAD | {"whenUnsatisfiable": "ScheduleAnyway"},
                    SPREAD,
                ]
            },
            "ScheduleAnyway is dropped",
        ),
        ({}, {"terminationGracePeriodSeconds": 10**10}, "604800 is used"),
        ({"resources": {"limits": {"cpu": "1m"}}}, {}, "10m is used"),
        ({"resources": {"limits": {"ephemeral-storage": "1Gi"}}}, {}, "not limited"),
        ({"restartPolicy": "Never"}, {}, "the pod's restartPolicy applies"),
        ({"resizePolicy": [{"resourceName": "cpu"}]}, {}, "resizePolicy"),
        ({"lifecycle": {"stopSignal": "SIGUSR1"}}, {}, "stopSignal"),
        ({}, {"readinessGates": [{"conditionType": "a.io/b"}]}, "readinessGates"),
        ({}, {"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "1Gi"}}]}, "sizeLimit"),
        ({}, {"volumes": [{"name": "v", "hostPath": FILE_OR_CREATE}]}, "is not created"),
        ({}, {"volumes": [{"name": "v", "secret": NO_ACCESS}]}, "0644 is used"),
    ],
)
def test_a_value_that_is_dropped_or_changed_gets_a_warning(container, spec, warning):
    decode(container, warning, **spec)


def test_a_cpu_request_never_lowers_the_weight():
    def shares(spec):
        plan = plan_member(Task(id="t", spec=spec), spec.containers[0], [], "n")
        return plan.body["HostConfig"].get("CpuShares")

    requests = ("1m", "250m", "2", "500")
    specs = [decode({"resources": {"requests": {"cpu": cpu}}}) for cpu in requests]
    found = list(map(shares, specs))
    weights = [1 + (one - 2) * 9999 // 262142 for one in found]  # runc's lowest conversion
    assert 100 <= weights[0] < weights[1] < weights[2] < weights[3] <= 10_000
    specs[0].ClearField("pod")
    assert (shares(decode()), shares(specs[0])) == (None, None)


@pytest.mark.parametrize(
    ("container", "volume", "warning"),
    [
        ({}, {"secret": {"secretName": "s", "defaultUser": 1000}}, "defaultUser"),
        ({}, {"configMap": {"name": "m", "items": [{"key": "k", "path": "p", "user": 1}]}}, "user"),
        ({}, {"emptyDir": {"mode": 0o700}}, "mode"),
        ({"livenessProbe": {"grpc": {"port": 80, "mode": "TLS"}}}, {}, "without TLS"),
        ({"livenessProbe": {"grpc": {"port": 80, "mode": "Plaintext"}}}, {}, ""),
        ({"livenessProbe": {"httpGet": {"port": 80, "protocol": "HTTP2"}}}, {}, "HTTP/1.1"),
        ({"livenessProbe": {"httpGet": {"port": 80, "protocol": "HTTP1"}}}, {}, ""),
    ],
)
def test_a_field_of_1_37_causes_a_warning_unless_it_is_honored(container, volume, warning):
    mounts = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    spec = decode(container | mounts, warning, volumes=[{"name": "v", **volume}])
    assert spec.containers[0].image == "app"
