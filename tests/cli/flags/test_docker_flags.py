"""`swarmpy service create` and `update` accept the flags of `docker service`."""

from pathlib import Path

import pytest

from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST
from tests.cli.conftest import Run, create_objects, only_spec
from tests.client.served import ServedSwarm

CREATE = """
    --name redis --replicas 5 --update-delay 10s --update-parallelism 1
    --update-failure-action rollback --update-max-failure-ratio 0.2 --rollback-parallelism 2
    --rollback-order start-first --rollback-monitor 20s --restart-condition on-failure
    --restart-max-attempts 3 --restart-window 2m --replicas-max-per-node 2
    --placement-pref spread=node.labels.datacenter --constraint node.labels.type==queue
    --publish published=8080,target=80,mode=host --network name=back,alias=cache
    --mount type=volume,source=my-volume,destination=/data,volume-nocopy
    --config source=redis-conf,target=/etc/redis/redis.conf,mode=0400
    --secret source=ssh-key,target=ssh --hostname {{.Service.Name}}
    --env MYVAR=myvalue --env HOME_TOWN --env-file FILE --user 999:999 --group audio --workdir /data
    --cap-add NET_ADMIN --cap-drop ALL --sysctl net.core.somaxconn=1024 --ulimit nofile=1024:2048
    --host db:10.0.0.9 --dns 10.0.0.2 --dns-search example.com --dns-option ndots:2
    --health-cmd true --health-start-period 5s --stop-signal SIGQUIT --stop-grace-period 20s
    --limit-pids 100 --oom-score-adj -5 --init --read-only -t --with-registry-auth
    --no-resolve-image --entrypoint /entry -q -d redis:7
"""
UPDATE = """
    --env-add A=2 --env-rm MYVAR --publish-add 81:81 --publish-rm 80 --mount-rm /data
    --secret-rm ssh-key --secret-add new-key --config-rm redis-conf --network-rm back
    --network-add front --constraint-rm node.labels.type==queue --constraint-add node.role==worker
    --placement-pref-rm spread=node.labels.datacenter --host-rm db --host-add cache:10.0.0.8
    --dns-rm 10.0.0.2 --group-rm audio --sysctl-rm net.core.somaxconn --ulimit-rm nofile
    --cap-add ALL --label-add tier=back --image redis:8 --no-healthcheck --no-read-only -d redis
"""


@pytest.fixture
def created(
    run: Run, swarm: ServedSwarm, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> ServiceSpec:
    (tmp_path / "env").write_text("# comment\nMODE=file\nMYVAR=other\n")
    monkeypatch.setenv("HOME_TOWN", "Ulm")
    create_objects(run, network="back front", config="redis-conf", secret="ssh-key new-key")
    args = CREATE.replace("FILE", str(tmp_path / "env")).split()
    result = run("service", "create", *args)
    assert result.exit_code == 0, result.output
    spec = only_spec(swarm)
    assert result.stdout.split() == [swarm.only("services").id]
    return spec


def test_create_applies_docker_flags(created: ServiceSpec) -> None:
    container = created.task.containers[0]
    assert dict(container.environment) == {"MYVAR": "myvalue", "HOME_TOWN": "Ulm", "MODE": "file"}
    assert (created.update.max_failure_ratio, created.rollback.parallelism) == (0.2, 2)
    assert created.task.restart.window_s == 120
    assert list(created.task.placement.spread) == ["node.labels.datacenter"]
    [port] = created.endpoint.ports
    assert (port.published, port.target, port.mode) == (8080, 80, PUBLISH_MODE_HOST)
    assert list(created.task.networks[0].aliases) == ["cache"]
    assert container.mounts[0].no_copy
    assert (container.configs[0].name, container.configs[0].mode) == ("redis-conf", 0o400)
    assert container.secrets[0].target == "/run/secrets/ssh"
    assert (list(container.cap_add), list(container.cap_drop)) == (["NET_ADMIN"], ["ALL"])
    assert (container.host.ulimits[0].soft, container.host.ulimits[0].hard) == (1024, 2048)
    assert (container.init, container.read_only, container.tty) == (True, True, True)
    assert list(container.command) == ["/entry"]
    assert created.no_resolve_image


def test_update_adds_and_removes_entries(
    run: Run, swarm: ServedSwarm, created: ServiceSpec
) -> None:
    result = run("service", "update", *UPDATE.split())
    assert result.exit_code == 0, result.output
    spec = only_spec(swarm)
    container = spec.task.containers[0]
    assert dict(container.environment) == {"A": "2", "HOME_TOWN": "Ulm", "MODE": "file"}
    assert [port.target for port in spec.endpoint.ports] == [81]
    assert not container.mounts
    assert not container.configs
    assert [secret.name for secret in container.secrets] == ["new-key"]
    assert [network.network for network in spec.task.networks] == ["front"]
    assert list(spec.task.placement.constraints) == ["node.role==worker"]
    assert not spec.task.placement.spread
    assert list(container.extra_hosts) == ["cache:10.0.0.8"]
    assert not container.host.ulimits
    assert not container.host.groups
    assert (list(container.cap_add), list(container.cap_drop)) == (["NET_ADMIN", "ALL"], [])
    assert list(container.health_check.test) == ["NONE"]
    assert not container.read_only


def test_omitted_flags_change_nothing(run: Run, swarm: ServedSwarm) -> None:
    assert run("service", "create", "demo:1", "--name", "web", "-d").exit_code == 0
    before = only_spec(swarm).SerializeToString(deterministic=True)
    result = run("service", "update", "web", "--env-rm", "NONE", "--ulimit-rm", "core")
    assert "nothing to change" in result.stderr
    assert run("service", "update", "web", "--image", "demo:2", "-d").exit_code == 0
    assert run("service", "update", "web", "--image", "demo:1", "-d").exit_code == 0
    assert only_spec(swarm).SerializeToString(deterministic=True) == before


def test_swap_is_added_to_the_memory_limit_when_either_changes(
    run: Run, swarm: ServedSwarm
) -> None:
    def changed(*args: str) -> int:
        assert run("service", *args, "-d").exit_code == 0
        return only_spec(swarm).task.containers[0].host.swap_bytes >> 20

    limits = ("--limit-memory", "100m", "--memory-swap", "50m", "--memory-swappiness", "0")
    assert changed("create", "demo:1", *limits) == 150
    assert only_spec(swarm).task.containers[0].host.HasField("swappiness")
    assert changed("update", "demo", "--limit-memory", "200m") == 250
    assert changed("update", "demo", "--memory-swap", "-1") == -1
    assert changed("update", "demo", "--limit-memory", "100m") == -1
    assert changed("update", "demo", "--memory-swap", "0") == 100
    assert "requires --limit-memory" in run("service", "create", "x", "--memory-swap", "1g").stderr


def test_update_with_rollback_restores_the_previous_spec(run: Run, swarm: ServedSwarm) -> None:
    run("service", "create", "demo:1", "--name", "web", "-d")
    run("service", "update", "web", "--image", "demo:2", "-d")
    assert run("service", "update", "--rollback", "web", "--env", "A=1").exit_code == 2
    assert run("service", "update", "--rollback", "web", "-d").exit_code == 0
    assert only_spec(swarm).task.containers[0].image == "demo:1"


@pytest.mark.parametrize(
    ("args", "hint"),
    [
        (["--publish", "port=80"], "published, target"),
        (["--network", "alias=a"], "name=back,alias=api"),
        (["--placement-pref", "binpack"], "spread=node.labels.zone"),
        (["--ulimit", "nofile"], "nofile=1024:4096"),
        (["--entrypoint", "sh -c 'echo"], "No closing quotation"),
        (["--mount", "type=volume,source=a,target=/a,volume-driver=nfs"], "swarmpy volume create"),
    ],
)
def test_invalid_flag_values_are_rejected_with_a_hint(run: Run, args: list[str], hint: str) -> None:
    result = run("service", "create", "demo", *args)
    assert result.exit_code == 2
    assert hint in result.stderr
