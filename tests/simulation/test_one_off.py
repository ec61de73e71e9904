"""A one-off task runs once, beside its service's data, and lasts only as long as its call."""

import asyncio
import random

import grpc
import pytest

from swarmpy.core.model.service import is_one_off
from swarmpy.core.model.task import is_running
from swarmpy.errors import (
    CannotBePlaced,
    NotFound,
    PermissionDenied,
    TaskRefused,
    Unavailable,
    WrongState,
)
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.manager.queries.service_status import service_statuses
from swarmpy.manager.storage.volumes.holds import hold_volume
from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import LoadBalancer
from swarmpy.rpc.call_metadata import IMPERSONATE, Impersonation
from swarmpy.rpc.grpc_errors import error_of
from tests.manager.kubernetes.swarm import new, put
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

WORKER = "deploy: {placement: {constraints: ['node.role == worker']}}"
SHOP = f"services: {{web: {{image: app, labels: {{app: web}}, {WORKER}}}}}"
EXITS = "labels: {fake.exit_after_s: '1', fake.exit_code: '7', fake.log: first}"


class Call:
    """One RunTask call, which runs in the background."""

    def __init__(self, client, target, user):
        async def frames():
            yield api.RunTaskFrame(start=api.RunTaskRequest(target=target, argv=["go"]))

        metadata = [(IMPERSONATE, Impersonation(user, ()).encode())] if user else []
        self.call = client.RunTask(frames(), metadata=metadata)
        self.events, self.error = [], None
        self.done = asyncio.create_task(self._read())

    async def _read(self):
        try:
            async for event in self.call:
                self.events.append(event)
        except grpc.aio.AioRpcError as error:
            self.error = error_of(error)


class Shop:
    def __init__(self, swarm, directory):
        self.swarm, self._file = swarm, directory / "compose.yaml"

    @property
    def view(self):
        return self.swarm.newest_view()

    async def deploy(self, text, environment=None):
        self._file.write_text(text)
        spec = load_stack([self._file], name="shop", environment=environment or {}).spec
        request = api.DeployStackRequest(spec=spec)
        response = await self.swarm.client().DeployStack(request, timeout=15)
        await self.swarm.run_for(5)
        return response

    async def apply(self, text):
        request = load_objects([("test", text)]).builder.request()
        await self.swarm.client().ApplyObjects(request, timeout=15)

    async def run(self, target="shop_web", user="", manager=""):
        call = Call(self.swarm.client(manager), target, user)
        await self.swarm.run_for(3)
        return call

    def one_offs(self):
        return [task for task in self.view.tasks if is_one_off(task)]

    def replicas(self):
        return [task for task in self.view.tasks if is_running(task) and not is_one_off(task)]

    async def until_removed(self, within_s=20):
        def is_removed():
            view = self.view
            return view is not None and not any(map(is_one_off, (*view.services, *view.tasks)))

        await self.swarm.until(is_removed, within_s, "the one-off task is removed")


@pytest.fixture
def simulate(tmp_path):
    def simulate(scenario, managers=1):
        async def main(_rng: random.Random) -> None:
            async with Swarm(1, managers=managers, workers=3) as swarm:
                await scenario(Shop(swarm, tmp_path))

        run(main, 1)

    return simulate


def test_it_returns_the_output_and_exit_code_while_the_service_is_failing(simulate):
    async def scenario(shop):
        await shop.deploy(f"services: {{web: {{image: app, {EXITS}}}}}")
        call = await shop.run()
        await call.done
        started, output, last = call.events
        assert started.task_id
        assert output.output.stdout == b"first\n"
        assert (last.output.exited, last.output.exit_code) == (True, 7)
        assert not shop.one_offs()

    simulate(scenario)


@pytest.mark.parametrize(
    ("service", "error", "message"),
    [
        ("labels: {fake.image: missing}", TaskRefused, "no registry has the image"),
        ("labels: {fake.refuse_start: no such program}", TaskRefused, "no such program"),
        ("deploy: {placement: {constraints: ['node.labels.a == b']}}", CannotBePlaced, "labels.a"),
    ],
)
def test_a_task_that_cannot_start_is_one_error_and_is_removed(simulate, service, error, message):
    async def scenario(shop):
        await shop.deploy(f"services: {{web: {{image: app, {service}}}}}")
        call = await shop.run()
        assert [row.replicas.service.spec.name for row in service_statuses(shop.view, 0)] == [
            "shop_web"
        ]
        await call.done
        assert isinstance(call.error, error)
        assert message in call.error.message
        await shop.until_removed()
        assert isinstance((await shop.run("shop_other")).error, NotFound)

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize("fault", ["cancel", "follower", "leader", "node", "stack"])
def test_it_is_removed_when_its_call_ends(simulate, fault):
    async def scenario(shop):
        await shop.deploy(SHOP)
        swarm, leader = shop.swarm, shop.swarm.leader().name
        follower = next(name for name in ("m1", "m2") if name != leader)
        call = await shop.run(manager=follower)
        [task] = shop.one_offs()
        assert is_running(task)
        node = shop.view.nodes.get(task.node_id).description.hostname
        if fault == "cancel":
            call.done.cancel()
            call.call.cancel()
        elif fault == "stack":
            await swarm.client().RemoveStack(api.RemoveStackRequest(stack="shop"), timeout=15)
        else:
            await swarm.crash({"follower": follower, "leader": leader, "node": node}[fault])
        await shop.until_removed(60)
        if fault != "cancel":
            await call.done
            assert isinstance(call.error, WrongState if fault == "stack" else Unavailable)
        if fault != "node":
            assert task.id not in swarm.running_on()[node]

    simulate(scenario, managers=3)


def test_a_deployment_neither_changes_nor_counts_it(simulate):
    secret = "secrets: {key: {environment: KEY}}"

    async def scenario(shop):
        text = f"services: {{web: {{image: app, secrets: [key]}}}}\n{secret}"
        await shop.deploy(text, {"KEY": "old"})
        index = (await shop.deploy(text, {"KEY": "old"})).index
        call = await shop.run()
        [task] = shop.one_offs()
        assert (await shop.deploy(text, {"KEY": "old"})).index == index
        rotated = await shop.deploy(text, {"KEY": "new"})
        assert [row.spec.name for row in rotated.services] == ["shop_web"]
        other = "services: {api: {image: app, networks: [b]}}\nnetworks: {b: {}}"
        replaced = await shop.deploy(other)
        services = {(one.name, one.action) for one in replaced.changes if one.kind == "service"}
        assert services == {("shop_api", "created"), ("shop_web", "removed")}
        await shop.swarm.run_for(60)
        [summary] = (await shop.swarm.client().ListStacks(api.ListStacksRequest())).stacks
        assert (summary.services, summary.tasks_running) == (1, 1)
        assert shop.one_offs() == [task]
        assert not call.done.done()

    simulate(scenario)


def test_no_load_balancer_selects_it(simulate):
    async def scenario(shop):
        await shop.deploy(SHOP)
        await shop.run()
        assert all(map(is_running, shop.one_offs()))
        balancer = LoadBalancer(spec={"selector": {"app": "web"}})
        assert selected_tasks(shop.view, balancer) == shop.replicas()
        assert shop.one_offs()[0].spec.labels["app"] == "web", "network policies still apply"

    simulate(scenario)


@pytest.mark.parametrize(
    ("mount", "volume"),
    [
        ("data", "{}"),
        ("data", "{x-swarmpy: {scope: pinned}}"),
        ("data", "{x-swarmpy: {scope: node}}"),
        ("/srv/data", "{}"),
    ],
)
def test_it_runs_on_the_node_with_the_data_even_if_that_is_full(simulate, mount, volume):
    async def scenario(shop):
        cpus = min(node.description.resources.nano_cpus for node in shop.view.nodes) / 1e9
        await shop.deploy(
            f"services: {{web: {{image: app, volumes: ['{mount}:/data'], deploy: "
            f"{{resources: {{reservations: {{cpus: '{cpus}'}}}}}}}}}}\nvolumes: {{data: {volume}}}"
        )
        await shop.run()
        [replica], [task] = shop.replicas(), shop.one_offs()
        assert is_running(task)
        assert (task.node_id, dict(task.volumes)) == (replica.node_id, dict(replica.volumes))

    simulate(scenario)


@pytest.mark.parametrize(("target", "slot"), [("shop_web", 1), ("shop_web.2", 2)])
def test_it_gets_the_volume_of_one_replica_of_a_stateful_service(simulate, target, slot):
    async def scenario(shop):
        await shop.deploy(
            "services: {web: {image: app, volumes: ['data:/data'], deploy: {replicas: 2}, "
            "x-swarmpy: {stateful: {}}}}\nvolumes: {data: {x-swarmpy: {scope: slot}}}"
        )
        before = list(shop.view.volumes)
        await shop.run(target)
        [task] = shop.one_offs()
        [replica] = [one for one in shop.replicas() if one.slot == slot]
        assert is_running(task)
        assert task.node_id == replica.node_id
        assert list(task.volumes.values()) == list(replica.volumes.values())
        assert [(one.id, one.service_id) for one in shop.view.volumes] == [
            (one.id, one.service_id) for one in before
        ]

    simulate(scenario)


def test_a_backup_stops_it_and_does_not_run_the_command_again(simulate):
    async def scenario(shop):
        await shop.deploy("services: {web: {image: app, volumes: ['d:/d']}}\nvolumes: {d: {}}")
        call = await shop.run()
        ctx = shop.swarm.hosts["m1"].daemon.manager._ctx
        [volume] = shop.view.volumes
        async with hold_volume(ctx, volume.id, "backup"):
            await call.done
        assert "was stopped before it finished" in call.error.message
        await shop.until_removed()
        await shop.swarm.run_for(5)
        assert sum(map(len, shop.swarm.running_on().values())) == len(shop.replicas()) == 1

    simulate(scenario)


def binding(role, namespace):
    return (
        f"{{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {{name: u, "
        f"namespace: {namespace}}}, roleRef: {{kind: ClusterRole, name: {role}}}, "
        "subjects: [{kind: User, name: u}]}"
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "namespace", "option", "denial"),
    [
        ("edit", "shop", "", ""),
        ("view", "shop", "", "may not create pods"),
        ("edit", "other", "", "may not get deployments"),
        ("edit", "shop", "privileged: true", "violates PodSecurity"),
        ("edit", "shop", "volumes: ['/:/host']", "violates PodSecurity"),
        ("edit", "shop", "volumes: ['foreign:/data']", "persistentvolumeclaims"),
    ],
)
def test_an_account_needs_the_rights_to_create_such_a_pod(
    simulate, role, namespace, option, denial
):
    async def scenario(shop):
        baseline = api.UpdateClusterRequest(settings={"default_pod_security": "baseline"})
        await shop.swarm.client().UpdateCluster(baseline, timeout=15)
        volume = api.CreateVolumeRequest(spec={"name": "other_x"})
        await shop.swarm.client().CreateVolume(volume, timeout=15)
        await shop.deploy(
            f"services: {{web: {{image: app, {option}}}}}\n"
            "volumes: {foreign: {name: other_x, external: true}}"
        )
        await shop.apply(binding(role, namespace))
        call = await shop.run(user="u")
        if denial:
            assert isinstance(call.error, PermissionDenied)
            assert denial in call.error.message
            assert not shop.one_offs()
        else:
            [task] = shop.one_offs()
            assert is_running(task)
            assert task.pod_security == "baseline"

    simulate(scenario)


def test_it_gets_the_default_limits_and_must_fit_the_quota(simulate):
    async def scenario(shop):
        await shop.deploy(SHOP)
        await shop.apply(binding("edit", "shop"))
        limits = [{"type": "Container", "default": {"memory": "64Mi"}}]
        writes = [
            put(new("v1", "LimitRange", "r", "shop", spec={"limits": limits})),
            put(new("v1", "ResourceQuota", "q", "shop", spec={"hard": {"pods": "2"}})),
        ]
        request = api.WriteKubernetesObjectsRequest(writes=writes)
        await shop.swarm.client().WriteKubernetesObjects(request, timeout=15)
        first = await shop.run(user="u")
        assert first.error is None
        second = await shop.run(user="u")
        assert "exceeded quota" in second.error.message
        assert [task.spec.limits.memory_bytes for task in shop.one_offs()] == [64 << 20]
        assert [task.spec.limits.memory_bytes for task in shop.replicas()] == [0]

    simulate(scenario)
