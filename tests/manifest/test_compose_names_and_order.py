"""`x-swarmpy.container_names`, and `depends_on` within a pod."""

import pytest

from swarmpy.core.model.service import engine_names
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.export.stack import export_stack_file
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_HEALTHY, ContainerDependency
from tests.manifest.test_compose import load

__all__ = ["load"]

FILE = """
services:
  vpn: {image: i, container_name: tunnel, depends_on: {db: {required: false}}}
  app:
    image: i
    container_name: inner
    network_mode: service:vpn
    depends_on: {vpn: {condition: service_healthy}, db: {restart: true}}
  db: {image: i}
  report: {image: i, depends_on: {app: {required: false}}}
"""
NAMED = FILE + "x-swarmpy: {container_names: true}"


def test_a_pod_keeps_the_names_and_conditions_of_its_services(load):
    pod, _, report = load(NAMED).spec.services
    assert pod.engine_names == {"vpn": "tunnel", "app": "inner"}
    assert list(pod.container_dependencies) == [
        ContainerDependency(container="app", awaited="vpn", condition=DEPENDENCY_CONDITION_HEALTHY)
    ]
    assert [(one.optional, one.restart) for one in pod.depends_on] == [(False, True)]
    assert [(one.service, one.optional) for one in report.depends_on] == [(pod.name, True)]
    assert pod.task == load(FILE).spec.services[0].task


def test_an_export_keeps_them(load):
    stack = load(NAMED).spec
    text, missing = export_stack_file(stack)
    assert missing == []
    assert export_stack_file(load(text).spec) == (text, [])
    assert (
        load(text).spec.services[0].container_dependencies
        == stack.services[0].container_dependencies
    )


@pytest.mark.parametrize(
    ("setting", "notes"), [("", 2), ("x-swarmpy: {container_names: false}", 0)]
)
def test_a_note_names_the_key_until_it_is_set(load, setting, notes):
    loaded = load(FILE + setting)
    assert [one.code for one in loaded.findings].count("ContainerNameOnlyDns") == notes
    assert not loaded.spec.services[0].engine_names


@pytest.mark.parametrize(
    ("replicas", "level", "count"), [(1, "", 2), (2, "", 0), (1, "baseline", 0)]
)
def test_only_a_single_replica_without_pod_security_is_named(load, replicas, level, count):
    service = Service(spec=load(NAMED).spec.services[0], pod_security=level)
    service.spec.replicated.replicas = replicas
    assert len(engine_names(service)) == count


@pytest.mark.parametrize(("awaited", "error"), [("log", "cycle: log -> log"), ("db", "names 'db'")])
def test_a_sidecar_awaits_only_other_containers_of_its_pod(load, awaited, error):
    sidecar = f"log: {{image: i, depends_on: [{awaited}]}}"
    with pytest.raises(InvalidManifest, match=error):
        load(f"services: {{web: {{image: i, x-swarmpy: {{containers: {{{sidecar}}}}}}}}}")
