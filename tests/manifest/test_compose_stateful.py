"""Stateful and bare services, and top-level volumes."""

import pytest

from swarmpy.errors import InvalidManifest
from swarmpy.pb.specs_pb2 import (
    VOLUME_RETENTION_DELETE,
    VOLUME_RETENTION_RETAIN,
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_SLOT,
)
from tests.manifest.test_compose import Load, load

__all__ = ["load"]


def test_replicas_and_hostname_of_a_stateful_service(
    load: Load,
) -> None:
    spec = load(
        "services: {db: {image: pg, deploy: {replicas: 3}, x-swarmpy: {stateful: "
        "{parallel: true, partition: 2, first_ordinal: 1}}}}"
    ).spec.services[0]
    mode = spec.stateful
    assert (mode.replicas, mode.parallel, mode.partition, mode.first_ordinal) == (3, True, 2, 1)
    assert mode.hostname == "db"


def test_an_autoscaled_stateful_service_starts_at_its_minimum(load: Load) -> None:
    (spec,) = load(
        "services: {db: {image: pg, deploy: {resources: {reservations: {cpus: 1}}}, x-swarmpy: "
        "{stateful: true, autoscale: {min: 2, max: 4, cpu: 70%}}}}"
    ).spec.services
    assert (spec.stateful.replicas, spec.autoscale.max_replicas) == (2, 4)


def test_a_bare_service_is_one_task(load: Load) -> None:
    stack = load("services: {db: {image: pg, x-swarmpy: {bare: true}}}")
    assert stack.spec.services[0].WhichOneof("mode") == "bare"


@pytest.mark.parametrize(
    ("service", "what"),
    [
        (
            "deploy: {replicas: 2}, x-swarmpy: {bare: true}",
            "requires a replicated service with one replica",
        ),
        (
            "deploy: {mode: global}, x-swarmpy: {bare: true}",
            "requires a replicated service with one replica",
        ),
        (
            "deploy: {mode: global}, x-swarmpy: {stateful: true}",
            "conflicts with deploy.mode global",
        ),
        ("x-swarmpy: {stateful: maybe}", "true, false or a mapping"),
        ("x-swarmpy: {stateful: {partitions: 1}}", "partitions"),
    ],
    ids=["a bare one of two", "a bare global one", "mode", "truth", "key"],
)
def test_invalid_stateful_or_bare_settings_are_rejected(
    load: Load, service: str, what: str
) -> None:
    with pytest.raises(InvalidManifest, match=what):
        load(f"services: {{db: {{image: pg, {service}}}}}")


def test_volume_driver_scope_and_retention(load: Load) -> None:
    stack = load(
        "services: {db: {image: pg, volumes: ['data:/d', 'old:/o', 'nfs:/n']}}\n"
        "volumes:\n"
        "  data: {x-swarmpy: {scope: slot, retain: {when_scaled: delete}}, labels: {a: b}}\n"
        "  nfs: {driver: local, driver_opts: {type: nfs}, name: shared}\n"
        "  old: {external: true}\n"
    ).spec
    mounts = [mount.source for mount in stack.services[0].task.containers[0].mounts]
    assert mounts == ["shop_data", "old", "shared"]
    data, nfs = stack.volumes
    assert (data.name, data.scope, dict(data.labels)) == (
        "shop_data",
        VOLUME_SCOPE_SLOT,
        {"a": "b"},
    )
    assert (data.when_deleted, data.when_scaled) == (
        VOLUME_RETENTION_RETAIN,
        VOLUME_RETENTION_DELETE,
    )
    assert (nfs.name, nfs.scope, nfs.driver, dict(nfs.options)) == (
        "shared",
        VOLUME_SCOPE_NODE,
        "",
        {"type": "nfs"},
    )


def test_retain_false_deletes_on_removal_and_on_scale_down(load: Load) -> None:
    [data] = load(
        "services: {db: {image: pg}}\nvolumes: {data: {x-swarmpy: {scope: slot, retain: false}}}"
    ).spec.volumes
    assert data.when_deleted == data.when_scaled == VOLUME_RETENTION_DELETE


@pytest.mark.parametrize(
    ("volume", "what"),
    [
        ("x-swarmpy: {scope: everywhere}", "node, pinned, slot"),
        ("x-swarmpy: {retain: false}", "cannot be used with scope node"),
        ("x-swarmpy: {scope: slot, retain: perhaps}", "true, false or a mapping"),
        ("external: true, driver: nfs", "external"),
        ("size: 1g", "size"),
    ],
    ids=["scope", "retain", "truth", "external", "key"],
)
def test_invalid_volume_settings_are_rejected(load: Load, volume: str, what: str) -> None:
    with pytest.raises(InvalidManifest, match=what):
        load(f"services: {{db: {{image: pg}}}}\nvolumes: {{data: {{{volume}}}}}")
