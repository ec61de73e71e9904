"""Decoding, conversion to native specs, and the stored form."""

import json
from pathlib import Path

import pytest

from swarmpy.core.validation.stack import validate_service
from swarmpy.dockerapi.swarm.from_native import from_native
from swarmpy.dockerapi.swarm.schema import decode_service_spec
from swarmpy.dockerapi.swarm.stored import FORMAT, read_spec, to_record, write_spec
from swarmpy.dockerapi.swarm.to_native import to_native
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import DockerSpec, ServiceSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_EPHEMERAL, PUBLISH_MODE_HOST, PUBLISH_MODE_ROUTED
from tests.dockerapi.swarm.api import service

GOLDEN = Path(__file__).with_name("golden")
WRITTEN = json.loads((GOLDEN / "service-format-1.json").read_text())
IDS, NAMES = {"shop_back": "n1"}, {"n1": "shop_back"}


def stored():
    return ServiceSpec.FromString((GOLDEN / "service-format-1.binpb").read_bytes())


def converted(**parts):
    return to_native(decode_service_spec(service(**parts)), {})


def test_the_golden_file_of_format_1_is_read_as_written():
    assert stored().docker.format == FORMAT == 1
    assert read_spec(stored(), IDS, "shop") == WRITTEN


def test_the_conversion_of_the_golden_spec_has_not_changed():
    result = to_native(WRITTEN, NAMES)
    validate_service(result.spec)
    result.spec.docker.CopyFrom(to_record(WRITTEN))
    assert (result.spec, result.warnings) == (stored(), [])
    assert [(one.name, dict(one.options)) for one in result.volumes] == [("v", {"type": "nfs"})]


def test_describing_a_native_spec_loses_nothing_that_docker_can_express():
    spec = to_native(WRITTEN, NAMES).spec
    assert to_native(from_native(spec, IDS, ""), NAMES).spec == spec


def test_units_and_formats_are_converted():
    spec = stored()
    [container] = spec.task.containers
    assert list(container.extra_hosts) == ["one:192.0.2.1", "two:192.0.2.1"]
    assert (container.secrets[0].target, container.configs[0].target) == ("/run/secrets/f", "/g")
    assert (container.health_check.interval_s, container.no_stop_grace) == (1.5, True)
    assert list(container.host.security_options) == ["label=type:t", "no-new-privileges"]
    assert container.host.swap_bytes == 3 << 26
    assert spec.update.max_unavailable.ratio == 1


def test_keys_match_in_any_case_and_null_is_absent():
    loose = {"name": "web", "LABELS": None, "tasktemplate": {"containerspec": {"image": "hello:1"}}}
    loose |= {"Mode": {"replicated": {"Replicas": None}, "Global": None}, "Unknown": [1]}
    assert decode_service_spec(loose) == decode_service_spec(service())


@pytest.mark.parametrize(
    ("parts", "place"),
    [
        ({"container": {"Env": "A=1"}}, "ContainerSpec.Env"),
        ({"container": {"Args": [1]}}, r"Args\[0\]"),
        ({"container": {"TTY": 1}}, "TTY"),
        ({"task": {"ForceUpdate": 1.0}}, "ForceUpdate"),
        ({"task": {"ForceUpdate": True}}, "ForceUpdate"),
        ({"task": {"ForceUpdate": 1 << 64}}, "ForceUpdate"),
        ({"UpdateConfig": {"MaxFailureRatio": float("nan")}}, "MaxFailureRatio"),
        ({"task": {"Runtime": "plugin"}}, "Runtime"),
        ({"container": {"Mounts": [{"Type": "cluster"}]}}, "type cluster"),
        ({"container": {"Secrets": [{"File": {"Name": "f", "UID": "root"}}]}}, "UID"),
        ({"task": {"Resources": {"SwapBytes": 1}}}, "SwapBytes"),
    ],
)
def test_an_error_names_the_field(parts, place):
    with pytest.raises(InvalidInput, match=place):
        converted(**parts)


@pytest.mark.parametrize(
    ("parts", "place"),
    [
        ({"container": {"Isolation": "hyperv"}}, "Isolation"),
        ({"container": {"Env": ["NAME"]}}, "Env"),
        ({"container": {"Privileges": {"CredentialSpec": {"File": "f"}}}}, "CredentialSpec"),
        ({"task": {"Networks": [{"Target": "n", "DriverOpts": {"a": "b"}}]}}, "DriverOpts"),
        ({"task": {"Resources": {"Limits": {"NanoCPUs": 4_000_000}}}}, "NanoCPUs"),
        ({"task": {"Placement": {"Preferences": [{"Spread": {}}]}}}, "preference"),
        ({"RollbackConfig": {"FailureAction": "rollback"}}, "FailureAction"),
    ],
)
def test_a_field_without_its_usual_effect_causes_a_warning(parts, place):
    result = converted(**parts)
    validate_service(result.spec)
    assert [place in warning for warning in result.warnings] == [True]


def test_native_changes_are_shown_and_the_rest_stays_as_written():
    spec, expected = stored(), json.loads(json.dumps(WRITTEN))
    container, shown = spec.task.containers[0], expected["TaskTemplate"]["ContainerSpec"]
    spec.replicated.replicas = expected["Mode"]["Replicated"]["Replicas"] = 9
    container.image = shown["Image"] = "hello:2"
    container.environment["AA"] = "3"
    shown["Env"].append("AA=3")
    del container.mounts[1], shown["Mounts"][1]
    container.ClearField("health_check")
    del shown["Healthcheck"]
    assert read_spec(spec, IDS, "shop") == expected


@pytest.mark.parametrize("record", [(2, "{}"), (1, "{"), (1, "[]"), (1, '{"Name": 1}')])
def test_an_unreadable_record_falls_back_to_the_native_spec(record):
    spec = stored()
    spec.docker.CopyFrom(DockerSpec(format=record[0], json=record[1]))
    assert read_spec(spec, IDS, "") == from_native(spec, IDS, "")


def test_an_update_keeps_what_docker_cannot_express():
    spec = stored()
    spec.stateful.replicas = 2
    spec.autoscale.max_replicas = 5
    spec.task.containers.add(name="sidecar", image="proxy")
    spec.task.placement.tolerations.add(key="gpu")
    spec.task.networks[0].address = "10.0.0.9"
    spec.endpoint.ports.add(target=81, mode=PUBLISH_MODE_ROUTED)
    spec.endpoint.ports[0].snat = True
    spec.task.containers[0].mounts.add(type=MOUNT_TYPE_EPHEMERAL, source="e", target="/e")
    spec.task.containers[0].host.privileged = True
    written = read_spec(spec, IDS, "shop")
    written["Mode"]["Replicated"]["Replicas"] = 3
    written["TaskTemplate"]["Networks"][0]["Aliases"] = ["new"]
    written["UpdateConfig"]["Parallelism"] = 2
    written["EndpointSpec"]["Ports"][0]["Name"] = "http"
    del written["TaskTemplate"]["Placement"], written["TaskTemplate"]["ContainerSpec"]["Mounts"]
    updated = write_spec(spec, written, IDS, "shop")
    assert read_spec(updated, IDS, "shop") == written

    spec.stateful.replicas = 3
    spec.task.networks[0].aliases[:] = ["new"]
    spec.update.ClearField("max_unavailable")
    spec.update.parallelism = 2
    spec.endpoint.ports[0].name = "http"
    for name in ("constraints", "spread"):
        spec.task.placement.ClearField(name)
    del spec.task.containers[0].mounts[:2]
    spec.docker.CopyFrom(updated.docker)
    assert updated == spec


@pytest.mark.parametrize(
    ("kind", "source", "warning"),
    [
        ("bind", "/dev/null/bind-source-must-be-an-absolute-path", "tasks will fail"),
        ("tmpfs", "", "Source has no effect"),
    ],
)
def test_a_mount_source_that_docker_swarm_accepts_gets_a_warning(kind, source, warning):
    container = {"Image": "a", "Mounts": [{"Type": kind, "Source": "etc", "Target": "/data"}]}
    result = to_native(decode_service_spec({"TaskTemplate": {"ContainerSpec": container}}), {})
    assert result.spec.task.containers[0].mounts[0].source == source
    assert [warning in text for text in result.warnings] == [True]


@pytest.mark.parametrize(
    ("written", "native", "warnings"),
    [
        ("node.role == worker", "node.role == worker", 0),
        ("Node.Labels.Zone != North", "node.labels.Zone!=North", 0),
        ("node.label != a", "node.hostname==(unknown key node.label)", 1),
    ],
)
def test_constraint_keys_are_read_as_in_docker_swarm(written, native, warnings):
    result = to_native(
        decode_service_spec(service(task={"Placement": {"Constraints": [written]}})), {}
    )
    validate_service(result.spec)
    assert result.spec.task.placement.constraints == [native]
    assert len(result.warnings) == warnings


def test_a_service_is_shown_in_its_own_stack_whatever_its_label_says():
    label = "com.docker.stack.namespace"
    written = {
        "Name": "a_web",
        "Labels": {label: "b"},
        "TaskTemplate": {"ContainerSpec": {"Image": "x"}},
    }
    spec = to_native(decode_service_spec(written), {}).spec
    assert read_spec(spec, {}, "a")["Labels"] == {label: "a"}
    spec.docker.CopyFrom(to_record(written))
    assert read_spec(spec, {}, "a")["Labels"] == {label: "a"}
    assert read_spec(spec, {}, "")["Labels"] == {label: "b"}


def test_a_loopback_port_is_hidden_and_survives_an_update():
    """Docker's port has no address, so a copy of it would be published on all addresses."""
    spec = stored()
    spec.endpoint.loopback_ports.add(target=1, published=2, address="::1", mode=PUBLISH_MODE_HOST)
    shown = read_spec(spec, IDS, "shop")
    assert shown == WRITTEN
    updated = write_spec(spec, {**shown, "EndpointSpec": {"Mode": "vip"}}, IDS, "shop")
    assert updated.endpoint.loopback_ports == spec.endpoint.loopback_ports
