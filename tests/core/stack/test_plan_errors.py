from collections.abc import Callable

import pytest

from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound, StateConflict, SwarmPyError
from swarmpy.pb.objects_pb2 import Config, Network, Secret, Service
from swarmpy.pb.specs_pb2 import (
    ConfigSpec,
    Dependency,
    NetworkSpec,
    SecretSpec,
    ServiceSpec,
    StackSpec,
)
from tests.core.scheduler.placement_builders import node, service_spec
from tests.core.stack.stack_fixture import EMPTY, StackFixture, external, shop


def with_foreign_network(cluster: StackFixture) -> StackSpec:
    cluster.networks["n"] = Network(id="n", spec=NetworkSpec(name="back"))
    return shop()


def with_foreign_service(cluster: StackFixture) -> StackSpec:
    cluster.services["s"] = Service(id="s", spec=service_spec("web"), stack_id="other")
    return shop()


def with_foreign_config(cluster: StackFixture) -> StackSpec:
    cluster.configs["c"] = Config(id="c", spec=ConfigSpec(name="conf"))
    return shop(conf=b"1")


def with_foreign_secret(cluster: StackFixture) -> StackSpec:
    cluster.secrets["c"] = Secret(id="c", spec=SecretSpec(name="key"))
    return shop(key=b"1")


def with_another_subnet(cluster: StackFixture) -> StackSpec:
    cluster.deploy(shop())
    spec = shop()
    spec.networks[0].subnet = "10.1.0.0/24"
    return spec


def with_a_taken_subnet(cluster: StackFixture) -> StackSpec:
    cluster.networks["n"] = Network(id="n", spec=NetworkSpec(name="wan"), subnet="10.1.0.0/16")
    spec = shop()
    spec.networks[0].subnet = "10.1.2.0/24"
    return spec


def with_the_subnet_of_a_node(cluster: StackFixture) -> StackSpec:
    cluster.nodes = [node("a")]
    cluster.nodes[0].description.subnets.add(subnet="10.1.0.0/20", interface="eth0")
    spec = shop()
    spec.networks[0].subnet = "10.1.2.0/24"
    return spec


def with_another_mode(cluster: StackFixture) -> StackSpec:
    cluster.deploy(shop())
    spec = shop()
    spec.services[0].replicated_job.SetInParent()
    return spec


def with_a_service_being_removed(cluster: StackFixture) -> StackSpec:
    cluster.deploy(shop())
    cluster.deploy(EMPTY)
    return shop()


def with_a_network_in_use(cluster: StackFixture) -> StackSpec:
    cluster.deploy(shop())
    guest = external("back").services[0]
    guest.name = "guest"
    cluster.services["g"] = Service(id="g", spec=guest)
    return EMPTY


def with_an_unknown_dependency(cluster: StackFixture) -> StackSpec:
    spec = shop()
    spec.services[0].depends_on.add(service="db")
    return spec


def with_an_unknown_cron_job_dependency(cluster: StackFixture) -> StackSpec:
    spec = shop()
    job = ServiceSpec(depends_on=[Dependency(service="bd")])
    spec.cron_jobs.add(name="backup", schedule="@daily", job=job)
    return spec


def with_a_cycle_through_another_stack(cluster: StackFixture) -> StackSpec:
    other = ServiceSpec(name="db")
    other.depends_on.add(service="web")
    cluster.services["d"] = Service(id="d", spec=other)
    return with_an_unknown_dependency(cluster)


@pytest.mark.parametrize(
    ("prepare", "error", "message"),
    [
        (with_foreign_network, AlreadyExists, "network 'back' already exists outside this stack"),
        (with_foreign_service, AlreadyExists, "service 'web' already exists outside this stack"),
        (with_foreign_config, AlreadyExists, "config 'conf' already exists outside this stack"),
        (with_foreign_secret, AlreadyExists, "secret 'key' already exists outside this stack"),
        (with_another_subnet, StateConflict, "network 'back' cannot change its subnet from ''"),
        (with_a_taken_subnet, StateConflict, "overlaps with 10.1.0.0/16 of network 'wan'"),
        (
            with_the_subnet_of_a_node,
            StateConflict,
            "10.1.2.0/24, but node host-a has 10.1.0.0/20 on eth0",
        ),
        (
            with_another_mode,
            InvalidInput,
            "mode: of service 'web' cannot change from replicated to replicated_job",
        ),
        (with_a_service_being_removed, InUse, "service 'web' is still being removed"),
        (with_a_network_in_use, InUse, "network 'back' is used by service 'guest'"),
        (with_an_unknown_dependency, NotFound, "'web' depends on 'db'"),
        (with_an_unknown_cron_job_dependency, NotFound, "'backup' depends on 'bd'"),
        (with_a_cycle_through_another_stack, InvalidInput, "dependency cycle: "),
        (lambda _: external("wan"), NotFound, "network 'wan' not found"),
        (lambda _: external("", config="ca"), NotFound, "config 'ca' not found"),
    ],
    ids=lambda value: getattr(value, "__name__", None),
)
def test_a_conflict_is_rejected_with_its_cause(
    prepare: Callable[[StackFixture], StackSpec], error: type[SwarmPyError], message: str
) -> None:
    cluster = StackFixture()
    spec = prepare(cluster)
    with pytest.raises(error) as refused:
        cluster.plan(spec)
    assert type(refused.value) is error
    assert message in refused.value.message
    assert refused.value.remedy
