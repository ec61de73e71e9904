"""All workloads in the sample Kubernetes manifests start in a simulated swarm."""

from pathlib import Path

import pytest

from swarmpy.core.model.file_versions import REFERENCES
from swarmpy.core.model.pod import PROBE_AND_HOOK_FIELDS, all_containers
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED, ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import TOLERATION_OPERATOR_EXISTS
from tests.kubernetes.decode.recorded import CASES
from tests.simulation.test_scenarios import run_scenario
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

VALID_CASES = [case for case in CASES if not case.stem.startswith("bad-")]


def adapt_request(request: ApplyObjectsRequest) -> ApplyObjectsRequest:
    """Adapt every stack in the request to the simulated swarm."""
    for stack in request.stacks:
        adapt_stack(stack)
    return request


def adapt_stack(stack: StackSpec) -> StackSpec:
    """Adapt a stack to the simulated swarm.

    Its nodes have taints and no labels, its containers only run or exit, and referenced objects do
    not exist unless the stack declares them.
    """
    specs = [*stack.services, *(one.job for one in stack.cron_jobs)]
    awaited = {
        wait.service
        for spec in specs
        for wait in spec.depends_on
        if wait.condition == DEPENDENCY_CONDITION_COMPLETED
    }
    for spec in specs:
        _adapt_service(spec, ends=spec.name in awaited)
        _add_missing(stack, spec)
    for route in stack.routes:
        if not route.tls.secret:
            route.ClearField("tls")  # the simulation issues no certificates
    return stack


def _adapt_service(spec: ServiceSpec, *, ends: bool) -> None:
    spec.task.ClearField("placement")
    spec.task.placement.tolerations.add(operator=TOLERATION_OPERATOR_EXISTS)
    mode = spec.WhichOneof("mode") or ""
    for container in all_containers(spec.task):
        for field in PROBE_AND_HOOK_FIELDS:
            container.ClearField(field)  # type: ignore[arg-type]
        if ends or mode.endswith("job") or container in spec.task.init_containers:
            container.labels["fake.exit_after_s"] = "1"


def _add_missing(stack: StackSpec, spec: ServiceSpec) -> None:
    for kind, table in (("config", stack.configs), ("secret", stack.secrets)):
        for reference in REFERENCES[kind](spec.task):
            row = next((one for one in table if one.name == reference.name), None)
            if row is None:
                row = table.add(name=reference.name)
                row.entries["any"] = b""
            if not row.data:
                row.entries.setdefault(reference.key or "any", b"")
    account = f"{stack.name}_{spec.task.service_account.name}"
    if account not in {f"{stack.name}_default", *(one.name for one in stack.accounts)}:
        stack.accounts.add(name=account)
    declared = {one.name for one in stack.volumes}
    for container in all_containers(spec.task):
        for mount in container.mounts:
            if mount.source.startswith(f"{stack.name}_") and mount.source not in declared:
                stack.volumes.add(name=mount.source)
                declared.add(mount.source)


@pytest.mark.sample(3)
@pytest.mark.parametrize("case", VALID_CASES, ids=lambda path: path.stem)
def test_every_workload_of_a_manifest_starts(case: Path) -> None:
    loaded = load_objects([(case.name, case.read_text())])

    async def scenario(swarm: Swarm) -> None:
        await swarm.client().ApplyObjects(adapt_request(loaded.builder.request()), timeout=15)

    run_scenario(scenario)
