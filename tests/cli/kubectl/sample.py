"""A small sample swarm, at a fixed time, with an object of every kind that kubectl can show."""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.interfaces import Usage
from swarmpy.pb.access_pb2 import AccountSpec, RoleBindingSpec, RoleSpec
from swarmpy.pb.causes_pb2 import CAUSE_IMAGE_PULL
from swarmpy.pb.http_pb2 import HttpMatch, RouteSpec
from swarmpy.pb.objects_pb2 import (
    EVENT_LEVEL_NORMAL,
    EVENT_LEVEL_WARNING,
    JOB_STATE_COMPLETE,
    Account,
    Config,
    CronJob,
    Event,
    JobStatus,
    LoadBalancer,
    NetworkPolicy,
    Node,
    Revision,
    Role,
    RoleBinding,
    Route,
    Secret,
    Service,
    Stack,
    Task,
    TaskStatus,
    VirtualAddress,
    Volume,
)
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    VOLUME_SCOPE_PINNED,
    BalancedPort,
    BareMode,
    ConfigSpec,
    ContainerSpec,
    LoadBalancerSpec,
    NetworkPolicySpec,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    CONTAINER_STATE_ENDED,
    CONTAINER_STATE_RUNNING,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_PENDING,
    TASK_STATE_PREPARING,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    AutoscaleConfig,
    ContainerStatus,
    PortConfig,
)
from tests.client.served import ServedSwarm, served
from tests.manager.one_manager import put
from tests.support import builders
from tests.support.simulator.swarm.simulation import Swarm

NOON_MS = 1_797_595_200_000
"""2026-12-18 12:00 UTC."""
MINUTE_MS = 60_000
NODE_AGE_MINUTES = 20_000
NODES_CREATED_MS = NOON_MS - NODE_AGE_MINUTES * MINUTE_MS


def sample_cache() -> ObjectCache:
    """Return a snapshot of the sample swarm, as a watch would deliver it."""
    cache = ObjectCache()
    rows = tuple(row for table in _sample().rows.values() for row in table)
    cache.take(Changes(1, True, rows, ()))
    return cache


@contextmanager
def sample_swarm() -> Iterator[ServedSwarm]:
    """Run a frozen swarm that has the sample objects. Each running task has printed "hello"."""
    rows = _sample().rows
    with served(lambda simulation: _set_clocks(simulation, NODES_CREATED_MS)) as swarm:
        swarm.freeze()
        for node in rows.pop("nodes"):
            with swarm.edit("nodes", node.id) as stored:
                stored.MergeFrom(Node(spec=node.spec, description=node.description))
                stored.status.address = node.status.address
                stored.status.since_ms = NODES_CREATED_MS
        for event in swarm.rows("events"):
            swarm.delete("events", event.id)
        for secret in rows["secrets"]:
            secret.spec.entries.update({key: bytes(size) for key, size in secret.sizes.items()})
        for table, objects in rows.items():
            for row in objects:
                if isinstance(row, Task) and row.status.state == TASK_STATE_RUNNING:
                    _start(swarm, row)
                else:
                    swarm.call(_put, swarm, table, row)
        swarm.call(_set_clocks, swarm.simulation, NOON_MS)
        swarm.simulation.hosts["w1"].runtime.usage = partial(_usage, swarm.simulation)
        yield swarm


def _set_clocks(simulation: Swarm, now_ms: int) -> None:
    for host in simulation.hosts.values():
        host.clock.skew_s += (now_ms + 0.5) / 1000 - host.clock.now()


async def _put(swarm: ServedSwarm, table: str, row: Any) -> None:
    """Store a row with its creation time, which the store takes from the leader's clock."""
    _set_clocks(swarm.simulation, row.created_at_ms)
    await put(swarm.store, **{table: [row]})


async def _usage(simulation: Swarm, _task_id: str) -> Usage:
    """Report 250.4 millicores: far enough from a whole number that the rounding never varies."""
    elapsed_ms = int(simulation.hosts["w1"].clock.now() * 1000) - NOON_MS
    return Usage(cpu_seconds=0.2504 * elapsed_ms / 1000, memory_bytes=64 << 20, pids=1)


def _start(swarm: ServedSwarm, task: Task) -> None:
    """Have the agent start a task's container, and then store the task as it is given."""
    assigned = Task.FromString(task.SerializeToString())
    assigned.status.CopyFrom(TaskStatus(state=TASK_STATE_ASSIGNED))
    assigned.spec.containers[0].labels["fake.log"] = "hello"
    swarm.call(_put, swarm, "tasks", assigned)
    swarm.run_for(0.1)
    with swarm.edit("tasks", task.id) as stored:
        stored.CopyFrom(task)


class Sample:
    """Collects objects with a given age in minutes."""

    def __init__(self) -> None:
        self.rows: dict[str, list[Any]] = defaultdict(list)

    def put(self, table: str, row: Any, minutes: float) -> Any:
        row.created_at_ms = NOON_MS - round(minutes * MINUTE_MS)
        row.id = row.id or f"{table[0]}{sum(map(len, self.rows.values())):015d}"
        self.rows[table].append(row)
        return row

    def service(self, spec: ServiceSpec, minutes: float, **fields: Any) -> Service:
        row = Service(spec=spec, spec_version=1, revision=1, ports=spec.endpoint.ports, **fields)
        row.id = f"{spec.name.replace('_', '')}id"
        service: Service = self.put("services", row, minutes)
        revision = Revision(service_id=row.id, number=1, spec=spec, reason="created")
        self.put("revisions", revision, minutes)
        return service

    def task(
        self, service: Service, id_suffix: str, state: Any, minutes: float, **fields: Any
    ) -> Any:
        slot = sum(task.service_id == service.id for task in self.rows["tasks"]) + 1
        task = builders.task(f"task{id_suffix}", of=service, slot=slot, state=state)
        task.status.since_ms = task.status.started_at_ms = NOON_MS - round(minutes * MINUTE_MS)
        task.node_id = "w1" if state > TASK_STATE_PENDING else ""
        for name, value in fields.items():
            if hasattr(task.status, name):
                setattr(task.status, name, value)
            else:
                setattr(task, name, value)
        return self.put("tasks", task, minutes)


def _sample() -> Sample:
    sample = Sample()
    _nodes(sample)
    shop = sample.put("stacks", Stack(name="shop"), 3000)
    _deployments(sample, shop.id)
    _others(sample)
    _jobs(sample)
    _rules(sample, shop.id)
    _files(sample)
    _access(sample, shop.id)
    return sample


def _nodes(sample: Sample) -> None:
    manager = builders.node("m1", role=NODE_ROLE_MANAGER)
    manager.manager.api_address = "10.0.0.1:2378"
    worker = builders.node("w1", role=NODE_ROLE_WORKER, labels={"disk": "ssd"})
    worker.spec.availability = AVAILABILITY_DRAIN
    names: list[tuple[Node, str]] = [(manager, "alpha"), (worker, "beta")]
    for number, (node, name) in enumerate(names, start=1):
        node.description.hostname = name
        node.description.engine = "docker 28.1.0"
        node.description.swarmpy_version = "0.1.0"
        node.status.address = f"10.0.0.{number}"
        sample.put("nodes", node, NODE_AGE_MINUTES)


def _deployments(sample: Sample, shop_id: str) -> None:
    labels = {"type": "webserver", "color": "blue"}
    container = ContainerSpec(name="webserver", image="imageview:blue")
    spec = builders.service_spec(
        "webserver-blue",
        replicas=3,
        task=TaskSpec(
            containers=[container], labels=labels, container_restart=CONTAINER_RESTART_ALWAYS
        ),
    )
    blue = sample.service(spec, 95)
    running = [ContainerStatus(name="webserver", state=CONTAINER_STATE_RUNNING, ready=True)]
    crashing = ContainerStatus(
        name="webserver", state=CONTAINER_STATE_ENDED, exited=True, exit_code=1, restarts=4
    )
    crashing.failures, crashing.back_off_until_ms = 4, NOON_MS + MINUTE_MS
    for id_suffix, minutes in (("aaaaa", 95), ("bbbbb", 2.5)):
        task = sample.task(blue, id_suffix, TASK_STATE_RUNNING, minutes)
        task.status.containers.extend(running)
    task = sample.task(blue, "ccccc", TASK_STATE_RUNNING, 60 * 5.5, unready=True)
    task.status.containers.append(crashing)
    ports = [PortConfig(target=80, published=8080)]
    address = VirtualAddress(address="10.128.0.2")
    spec = builders.service_spec("shop_web", replicas=2, ports=ports)
    web = sample.service(spec, 3000, stack_id=shop_id, virtual_addresses=[address])
    sample.task(web, "ddddd", TASK_STATE_PENDING, 1, pending_reason="needs 64.0 cpus")
    sample.task(web, "eeeee", TASK_STATE_PREPARING, 1)
    sample.task(web, "fffff", TASK_STATE_SHUTDOWN, 5, desired_state=TASK_STATE_SHUTDOWN)
    balancer = LoadBalancerSpec(
        name="webserver", selector=labels, ports=[BalancedPort(port=80, published=80)]
    )
    address = VirtualAddress(address="10.128.0.9")
    row = LoadBalancer(spec=balancer, virtual_addresses=[address])
    sample.put("load_balancers", row, 90)


def _others(sample: Sample) -> None:
    agent = sample.service(builders.service_spec("agent", replicas=None), 60 * 24 * 9)
    sample.task(agent, "ggggg", TASK_STATE_RUNNING, 60 * 24 * 9)
    database = sample.service(builders.stateful_spec("db", replicas=1), 60 * 30)
    sample.task(database, "hhhhh", TASK_STATE_RUNNING, 60 * 30, name="db-0")
    bare = sample.service(ServiceSpec(name="shell", bare=BareMode(), task=builders.task_spec()), 1)
    error = "no image nowhere/x:1 here, and it cannot be pulled: not found"
    sample.task(
        bare, "iiiii", TASK_STATE_REJECTED, 1, name="shell", error=error, cause=CAUSE_IMAGE_PULL
    )
    cache = builders.service_spec("cache", replicas=1)
    cache.kind = "ReplicaSet"
    sample.task(sample.service(cache, 10), "jjjjj", TASK_STATE_RUNNING, 10)


def _jobs(sample: Sample) -> None:
    spec = builders.cron_job_spec("showdate", "*/1 * * * *", image="busybox")
    cron_job = CronJob(spec=spec, last_scheduled_at_ms=NOON_MS - MINUTE_MS)
    sample.put("cron_jobs", cron_job, 200)
    for minutes, state in ((2, TASK_STATE_COMPLETE), (1, TASK_STATE_RUNNING)):
        run = ServiceSpec()
        run.CopyFrom(spec.job)
        run.name = f"showdate-{NOON_MS // MINUTE_MS - minutes}"
        status = JobStatus(spec_version=1, started_at_ms=NOON_MS - minutes * MINUTE_MS)
        if state == TASK_STATE_COMPLETE:
            status.state, status.ended_at_ms = JOB_STATE_COMPLETE, status.started_at_ms + 4000
        service = sample.service(run, minutes, cron_job_id=cron_job.id, job=status)
        sample.task(service, f"{minutes}kkkk", state, minutes)
    failed = builders.cron_job_spec("x").job
    failed.name = "migrate"
    service = sample.service(failed, 7)
    sample.task(service, "lllll", TASK_STATE_FAILED, 7, exit_code=2, exited=True,
                desired_state=TASK_STATE_SHUTDOWN)  # fmt: skip
    sample.task(service, "mmmmm", TASK_STATE_RUNNING, 6)


def _rules(sample: Sample, shop_id: str) -> None:
    for name, path, backend in (("shop_web", "/", "shop_web"), ("shop_web_2", "/api", "shop_api")):
        match = HttpMatch(hosts=["shop.example"], path=path)
        route = RouteSpec(name=name, matches=[match])
        route.backends.add(service=backend, port=80)
        sample.put("routes", Route(spec=route, stack_id=shop_id), 50)
    policy = NetworkPolicySpec(name="shop_closed", limits_ingress=True)
    policy.tasks.labels["app"] = "web"
    policy.ingress.add().peers.add(subnet="10.0.0.0/8")
    sample.put("network_policies", NetworkPolicy(spec=policy, stack_id=shop_id), 50)
    data = VolumeSpec(name="shop_data", scope=VOLUME_SCOPE_PINNED)
    sample.put("volumes", Volume(spec=data, stack_id=shop_id, node_ids=["w1"]), 50)
    api = builders.service_spec("shop_api", replicas=2)
    api.task.reservations.CopyFrom(builders.resources(cpus=0.5))
    api.autoscale.CopyFrom(AutoscaleConfig(min_replicas=1, max_replicas=5, cpu_ratio=0.7))
    api.disruption.max_unavailable.count = 1
    sample.service(api, 50, stack_id=shop_id)


def _files(sample: Sample) -> None:
    entries = {"project.id": b"hello-docker"}
    for number, name in enumerate(("projectid", "projectid.2"), start=0):
        spec = ConfigSpec(name=name, entries=entries, labels={"app": "image"})
        sample.put("configs", Config(spec=spec, number=number and 2), 30 - number)
    secret = Secret(spec=SecretSpec(name="apikey"), sizes={"id": 3, "key": 7})
    sample.put("secrets", secret, 30)
    for minutes, kind, object_id, name, reason, message in (
        (20_000, "node", "m1", "alpha", "NodeReady", "it is back"),
        (5, "service", "shopwebid", "shop_web", "RolloutPaused", "its tasks fail"),
        (0.1, "task", "taskaaaaa", "webserver-blue.1", "TaskFailed", "exit code 1"),
    ):
        event = Event(kind=kind, object_id=object_id, object_name=name, reason=reason)
        event.message = message
        event.level = EVENT_LEVEL_WARNING if minutes < 10 else EVENT_LEVEL_NORMAL
        sample.put("events", event, minutes)


def _access(sample: Sample, shop_id: str) -> None:
    account = AccountSpec(name="shop_viewer")
    sample.put("accounts", Account(spec=account, stack_id=shop_id), 50)
    role = RoleSpec(name="shop_viewer")
    role.rules.add(verbs=["get", "list"], groups=[""], resources=["pods"])
    sample.put("roles", Role(spec=role, stack_id=shop_id), 50)
    binding = RoleBindingSpec(name="shop_viewer", role="shop_viewer")
    binding.users.append("system:serviceaccount:shop:viewer")
    sample.put("role_bindings", RoleBinding(spec=binding, stack_id=shop_id), 50)
    binding = RoleBindingSpec(name="all-see", role="view", groups=["system:authenticated"])
    sample.put("role_bindings", RoleBinding(spec=binding), 50)
