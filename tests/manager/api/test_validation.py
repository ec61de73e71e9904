"""Invalid and contradictory specs are rejected with the field, a reason and a remedy."""

import pytest

from swarmpy.errors import InvalidInput
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.cron_jobs import CronJobs
from swarmpy.manager.api.workloads.services import Services
from swarmpy.pb.control_pb2 import CreateCronJobRequest, CreateServiceRequest, DeployStackRequest
from swarmpy.pb.objects_pb2 import Secret
from swarmpy.pb.specs_pb2 import (
    Dependency,
    EndpointSpec,
    SecretSpec,
    ServiceSpec,
    StackSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    AutoscaleConfig,
    Budget,
    FileReference,
    PortConfig,
    Resources,
    UpdateConfig,
)
from tests.manager.one_manager import leader_context, put
from tests.support import builders

NOTHING_MOVES = UpdateConfig(max_surge=Budget(count=0), max_unavailable=Budget(count=0))
BATCHES_AND_BUDGETS = UpdateConfig(parallelism=2, max_surge=Budget(count=1))
RESERVATION_OVER_LIMIT = TaskSpec(
    reservations=Resources(nano_cpus=2 * 10**9), limits=Resources(nano_cpus=10**9)
)
MIN_OVER_MAX = AutoscaleConfig(min_replicas=5, max_replicas=2, cpu_ratio=0.5)
DUPLICATE_PORTS = [PortConfig(target=80, published=8080), PortConfig(target=81, published=8080)]


@pytest.mark.parametrize(
    ("override", "field", "reason"),
    [
        (
            ServiceSpec(update=NOTHING_MOVES),
            "update.max_unavailable",
            "and max_surge cannot both be 0",
        ),
        (ServiceSpec(update=BATCHES_AND_BUDGETS), "update.parallelism", "max_surge or max_unavail"),
        (ServiceSpec(update=UpdateConfig(parallelism=0)), "update.parallelism", "is 0, expected 1"),
        (
            ServiceSpec(autoscale=MIN_OVER_MAX),
            "autoscale.min_replicas",
            "is 5, more than max_replicas",
        ),
        (
            ServiceSpec(task=RESERVATION_OVER_LIMIT),
            "task.reservations.nano_cpus",
            "more than the limit of",
        ),
        (
            ServiceSpec(endpoint=EndpointSpec(ports=DUPLICATE_PORTS)),
            "endpoint.ports",
            "has a duplicate '8080/tcp'",
        ),
        (
            ServiceSpec(depends_on=[Dependency(service="web")]),
            "depends_on",
            "refers to the service itself",
        ),
    ],
    ids=[
        "an update that may move nothing",
        "an update in batches and by budgets",
        "batch size zero",
        "minimum above maximum",
        "more reserved than allowed",
        "a port twice",
        "depends on itself",
    ],
)
async def test_an_invalid_service_is_rejected(
    override: ServiceSpec, field: str, reason: str
) -> None:
    spec = builders.service_spec("web")
    spec.MergeFrom(override)
    ctx = await leader_context()
    with pytest.raises(InvalidInput) as refused:
        await Services(ctx).create_service(CreateServiceRequest(spec=spec))
    assert field in refused.value.fields["paths"].split()
    [line] = [item for item in refused.value.message.splitlines() if item.startswith(f"{field}: ")]
    assert reason in line
    assert refused.value.remedy
    assert not list(ctx.store.view.services)


async def test_a_schedule_that_never_fires_is_rejected() -> None:
    spec = builders.cron_job_spec()
    spec.schedule = "0 0 30 2 *"
    with pytest.raises(InvalidInput, match=r"^schedule: .* which never fires"):
        await CronJobs(await leader_context()).create_cron_job(CreateCronJobRequest(spec=spec))


async def test_a_dependency_cycle_is_rejected() -> None:
    specs = [builders.service_spec(f"shop_{name}") for name in "abc"]
    for item, other in zip(specs, (*specs[1:], specs[0]), strict=True):
        item.depends_on.add(service=other.name)
    stack = StackSpec(name="shop", services=specs)
    with pytest.raises(
        InvalidInput, match=r"^services\[shop_.\].depends_on: has a dependency cycle"
    ):
        await Stacks(await leader_context()).deploy_stack(DeployStackRequest(spec=stack))


async def test_an_unknown_secret_key_is_rejected() -> None:
    ctx = await leader_context()
    await put(
        ctx.store, secrets=[Secret(id="s1", spec=SecretSpec(name="api", entries={"id": b"x"}))]
    )
    spec = builders.service_spec("web")
    spec.task.containers[0].secrets.append(FileReference(name="api", key="password", target="/key"))
    with pytest.raises(
        InvalidInput, match="secret 'api' has no key 'password'; available keys: id"
    ):
        await Services(ctx).create_service(CreateServiceRequest(spec=spec))
