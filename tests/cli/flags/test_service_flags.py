"""Service flags that Docker does not have."""

from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_HEALTHY, DEPENDENCY_CONDITION_STARTED
from swarmpy.pb.types_pb2 import TAINT_EFFECT_NO_SCHEDULE, TOLERATION_OPERATOR_EXISTS
from tests.cli.conftest import Run, only_spec
from tests.client.served import ServedSwarm


def test_tolerations_and_dependencies_are_added_and_removed(run: Run, swarm: ServedSwarm) -> None:
    result = run(
        "service", "create", "demo:1", "--toleration", "dedicated=db:no-schedule",
        "--toleration", "repair", "--depends-on", "db:healthy", "--depends-on", "hub",
        "--revisions-kept", "3", "-d",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    spec = only_spec(swarm)
    exact, any_of_key = spec.task.placement.tolerations
    assert (exact.key, exact.value, exact.effect) == ("dedicated", "db", TAINT_EFFECT_NO_SCHEDULE)
    assert (any_of_key.key, any_of_key.operator) == ("repair", TOLERATION_OPERATOR_EXISTS)
    assert spec.revisions_kept == 3
    waits = [(wait.service, wait.condition) for wait in spec.depends_on]
    assert waits == [("db", DEPENDENCY_CONDITION_HEALTHY), ("hub", DEPENDENCY_CONDITION_STARTED)]
    removals = (
        "--toleration-rm",
        "repair",
        "--depends-on-rm",
        "db",
        "--depends-on-add",
        "hub:healthy",
    )
    assert run("service", "update", "demo", *removals, "-d").exit_code == 0
    assert [item.key for item in only_spec(swarm).task.placement.tolerations] == ["dedicated"]
    assert [wait.service for wait in only_spec(swarm).depends_on] == ["hub"]
    for args in (["--toleration", "a=b:never"], ["--depends-on", "db:ready"]):
        assert run("service", "create", "demo", *args).exit_code == 2


def test_autoscale_flags(run: Run, swarm: ServedSwarm) -> None:
    result = run(
        "service", "create", "demo:1", "--autoscale-max", "9", "--autoscale-cpu", "70%",
        "--autoscale-tolerance", "5%", "--autoscale-down-window", "0s",
        "--reserve-cpu", "0.5", "--detach",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    scale = only_spec(swarm).autoscale
    assert (scale.min_replicas, scale.max_replicas, scale.cpu_ratio) == (1, 9, 0.7)
    assert (scale.tolerance, scale.HasField("scale_down_window_s")) == (0.05, True)
    assert run("service", "create", "demo:1", "--autoscale-cpu", "lots").exit_code == 2
