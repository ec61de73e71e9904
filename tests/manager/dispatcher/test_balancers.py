"""A node receives only the services that it publishes or can reach."""

from swarmpy.manager.dispatcher.balancers import AffectedNodes, Balancers
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, NetworkPolicy, Node, Service, Stack, Task
from swarmpy.pb.specs_pb2 import (
    BalancedPort,
    LabelSelector,
    LoadBalancerSpec,
    NetworkPolicySpec,
    NetworkSpec,
    PolicyPeer,
    PolicyRule,
)
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
    NodeState,
    PortConfig,
)
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange
from tests.manager.fake_agent import Swarm
from tests.manager.one_manager import put
from tests.support import builders

DIFF_S = 0.03


def service(name: str, *networks: str, port: int = 0) -> Service:
    ports = [PortConfig(target=80, published=port)] if port else []
    row = builders.service(name, builders.service_spec(name, ports=ports))
    for network in networks:
        row.spec.task.networks.add(network=network, aliases=["also"])
        row.virtual_addresses.add(network_id=f"id-{network}", address="10.5.0.9")
    return row


def task(task_id: str, of: Service, on: str, *networks: str) -> Task:
    row = builders.task(task_id, of=of, on=on, state=TASK_STATE_RUNNING)
    for number, network in enumerate(networks):
        row.addresses.add(network_id=f"id-{network}", address=f"10.{number}.0.2/24")
    return row


def network(name: str) -> Network:
    return Network(id=f"id-{name}", spec=NetworkSpec(name=name), subnet="10.5.0.0/24")


def names_on(balancers: Balancers, *networks: str) -> list[str]:
    return [entry.name for entry in balancers.endpoints_on([f"id-{name}" for name in networks])]


def synced_balancers(view: View) -> tuple[Balancers, AffectedNodes]:
    balancers = Balancers()
    return balancers, balancers.update(view, [Commit(1, resync=True)])


def small_view() -> View:
    view = View()
    view.nodes.put("n1", Node(id="n1"))
    for name in ("back", "front"):
        view.networks.put(f"id-{name}", network(name))
    for row in (service("web", "front", port=80), service("db", "back"), service("alone")):
        view.services.put(row.id, row)
    return view


def test_a_node_receives_mesh_ports_and_the_services_on_its_networks() -> None:
    balancers, affected = synced_balancers(small_view())
    assert names_on(balancers) == ["web"]
    assert names_on(balancers, "back") == ["db", "web"]
    assert affected == AffectedNodes(
        all_nodes=True, networks={"id-back", "id-front"}, endpoint_ids={"web", "db"}
    )


def test_a_service_is_plaintext_only_if_no_task_is_on_an_encrypted_network() -> None:
    def is_plaintext() -> bool:
        (balancer,) = synced_balancers(view)[0].endpoints_on([])
        return balancer.plaintext

    view = small_view()
    assert not is_plaintext()
    plain = network("front")
    plain.spec.encrypted = False
    view.networks.put(plain.id, plain)
    assert is_plaintext()
    view.tasks.put("old", task("old", service("web"), "n1", "back"))
    assert not is_plaintext()


def test_endpoints_include_a_services_addresses_and_names() -> None:
    view = view_of_a_stack()
    (balancer,) = synced_balancers(view)[0].endpoints_on(["id-back"])
    assert (balancer.name, balancer.stack) == ("db", "shop")
    assert [(entry.network_id, entry.virtual_address) for entry in balancer.networks] == [
        ("id-back", "10.5.0.9"),
        ("id-old", ""),
    ]
    assert list(balancer.networks[0].aliases) == ["also"]
    (member,) = balancer.members
    assert (member.task_id, member.node_id, member.name) == ("t1", "n1", "db-0")
    assert [entry.network_id for entry in member.addresses] == ["id-back", "id-old"]


def view_of_a_stack() -> View:
    view = View()
    view.nodes.put("n1", Node(id="n1"))
    view.networks.put("id-back", network("back"))
    view.stacks.put("k1", Stack(id="k1", name="shop"))
    row = service("db", "back")
    row.stack_id = "k1"
    view.services.put("db", row)
    ready = task("t1", row, "n1", "back", "old")
    ready.name = "db-0"
    view.tasks.put("t1", ready)
    return view


def test_a_change_to_an_internal_service_affects_only_its_networks() -> None:
    view = small_view()
    balancers, _ = synced_balancers(view)
    ready = task("t1", view.services.get("db"), "n1", "back")
    view.tasks.put("t1", ready)
    change = RowChange("tasks", "t1", None, ready)
    assert balancers.update(view, [Commit(2, (change,))]) == AffectedNodes(
        networks={"id-back"}, endpoint_ids={"db"}
    )
    assert balancers.update(view, [Commit(3, (change,))]) == AffectedNodes(), "nothing is new"


def test_an_unready_task_is_listed_for_the_peers_of_its_service() -> None:
    view = view_of_a_stack()
    view.tasks.drop("t1")
    db = view.services.get("db")
    db.spec.task.containers[0].health_check.test[:] = ["CMD", "ping", "other"]
    balancers, _ = synced_balancers(view)

    def change(table: str, row: Task | Service) -> tuple[list[str], list[str]]:
        old = getattr(view, table).find(row.id)
        getattr(view, table).put(row.id, row)
        balancers.update(view, [Commit(2, (RowChange(table, row.id, old, row),))])
        found = balancers.find("db")
        return [member.task_id for member in found.unready_members], list(found.peer_ids)

    starting = task("t2", db, "n1", "back")
    starting.status.state = TASK_STATE_STARTING
    assert change("tasks", starting) == (["t2"], [])
    other = service("other", "back")
    other.stack_id = "k1"
    other.spec.task.containers[0].health_check.test[:] = ["CMD", "ping", "db"]
    assert change("services", other) == (["t2"], ["other"])
    assert change("tasks", task("t2", db, "n1", "back")) == ([], [])


def test_a_deleted_service_is_dropped() -> None:
    view = small_view()
    balancers, _ = synced_balancers(view)
    removed = view.services.get("db")
    view.services.drop("db")
    affected = balancers.update(view, [Commit(2, (RowChange("services", "db", removed, None),))])
    assert affected == AffectedNodes(networks={"id-back"}, endpoint_ids={"db"})
    assert names_on(balancers, "back") == ["web"]


def test_a_node_status_change_affects_no_routes() -> None:
    view = small_view()
    balancers, _ = synced_balancers(view)
    view.tasks.put("t1", task("t1", view.services.get("web"), "n1", "front"))
    balancers.update(view, [Commit(2, resync=True)])
    old, new = view.nodes.get("n1"), Node(id="n1")
    new.status.disk_pressure = "full"
    view.nodes.put("n1", new)
    change = RowChange("nodes", "n1", old, new)
    assert balancers.update(view, [Commit(3, (change,))]) == AffectedNodes()


def test_tasks_on_down_nodes_are_omitted_unless_no_others_remain() -> None:
    view = small_view()
    view.nodes.put("n2", Node(id="n2"))
    for number in (1, 2):
        ready = task(f"t{number}", view.services.get("db"), f"n{number}", "back")
        view.tasks.put(ready.id, ready)
    balancers, _ = synced_balancers(view)

    def becomes(node_id: str, state: NodeState.ValueType) -> tuple[AffectedNodes, list[str]]:
        old, new = view.nodes.get(node_id), Node(id=node_id)
        new.status.state = state
        view.nodes.put(node_id, new)
        change = RowChange("nodes", node_id, old, new)
        affected = balancers.update(view, [Commit(2, (change,))])
        (db,) = (entry for entry in balancers.endpoints_on(["id-back"]) if entry.name == "db")
        return affected, [member.task_id for member in db.members]

    on_back = AffectedNodes(networks={"id-back"}, endpoint_ids={"db"})
    assert becomes("n1", NODE_STATE_DOWN) == (on_back, ["t2"])
    assert becomes("n2", NODE_STATE_DOWN) == (on_back, ["t1", "t2"])
    assert becomes("n1", NODE_STATE_READY) == (on_back, ["t1"])
    assert becomes("n2", NODE_STATE_READY) == (on_back, ["t1", "t2"])


async def test_only_nodes_on_a_network_receive_its_services(swarm: Swarm) -> None:
    db = service("db", "back")
    await put(swarm.ctx.store, networks=[network("back")], services=[db])
    await put(swarm.ctx.store, tasks=[task("t1", db, "w1", "back")])
    attached, elsewhere = await swarm.connect("w1"), await swarm.connect("w2")
    await swarm.clock.advance(DIFF_S)
    before = len(elsewhere.received)
    await put(swarm.ctx.store, tasks=[task("t2", db, "w1", "back")])
    await swarm.clock.advance(DIFF_S)
    (sent,) = [
        entry for entry in attached.last("diff").changed if entry.HasField("service_endpoints")
    ]
    assert [entry.task_id for entry in sent.service_endpoints.members] == ["t1", "t2"]
    assert elsewhere.kinds()[before:] == []


async def test_the_first_task_on_a_network_brings_its_services(swarm: Swarm) -> None:
    db = service("db", "back")
    await put(swarm.ctx.store, networks=[network("back")], services=[db])
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    await put(swarm.ctx.store, tasks=[task("t1", db, "w1", "back")])
    await swarm.clock.advance(DIFF_S)
    kinds = {item.WhichOneof("item") for item in agent.last("diff").changed}
    assert kinds == {"task", "network", "service_endpoints"}
    async with swarm.ctx.store.update() as tx:
        tx.tasks.delete("t1")
    await swarm.clock.advance(DIFF_S)
    removed = {(entry.table, entry.id) for entry in agent.last("diff").removed}
    assert removed == {("tasks", "t1"), ("networks", "id-back"), ("service_endpoints", "db")}


async def test_a_selector_change_updates_the_backends_immediately(swarm: Swarm) -> None:
    blue, green = service("blue", "back"), service("green", "back")
    rows = []
    for row in (blue, green):
        row.spec.task.labels["color"] = row.spec.name
        rows.append(task(row.spec.name, row, "w1", "back"))
    port = BalancedPort(port=80, target=8080)
    spec = LoadBalancerSpec(name="web", selector={"color": "blue"}, ports=[port])
    spec.networks.add(network="back")
    await put(
        swarm.ctx.store,
        networks=[network("back")],
        services=[blue, green],
        load_balancers=[LoadBalancer(id="lb", spec=spec)],
        tasks=rows,
    )
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    async with swarm.ctx.store.update() as tx:
        with tx.load_balancers.edit("lb") as balancer:
            balancer.spec.selector["color"] = "green"
    await swarm.clock.advance(DIFF_S)
    (sent,) = agent.last("diff").changed
    assert [entry.task_id for entry in sent.service_endpoints.members] == ["green"]
    assert dict(sent.service_endpoints.balancer.ports[0].targets) == {"green": 8080}


async def test_a_node_receives_the_policies_that_select_its_tasks(
    swarm: Swarm,
) -> None:
    db = service("db", "back")
    rule = PolicyRule(peers=[PolicyPeer(tasks=LabelSelector())])
    spec = NetworkPolicySpec(name="p", limits_ingress=True, ingress=[rule])
    await put(
        swarm.ctx.store,
        networks=[network("back")],
        services=[db],
        network_policies=[NetworkPolicy(id="p", spec=spec)],
    )
    attached, elsewhere = await swarm.connect("w1"), await swarm.connect("w2")
    await put(swarm.ctx.store, tasks=[task("t1", db, "w1", "back")])
    await swarm.clock.advance(DIFF_S)
    (sent,) = [entry.guard for entry in attached.last("diff").changed if entry.HasField("guard")]
    assert list(sent.addresses) == ["10.0.0.2"]
    assert list(sent.ingress[0].subnets) == ["10.0.0.2/32"]
    assert not any(entry.HasField("guard") for entry in elsewhere.last("assignments").items)
    async with swarm.ctx.store.update() as tx:
        tx.network_policies.delete("p")
    await swarm.clock.advance(DIFF_S)
    assert [(entry.table, entry.id) for entry in attached.last("diff").removed] == [("guards", "p")]


async def test_a_service_change_is_sent_without_looking_at_other_services(swarm: Swarm) -> None:
    store = swarm.ctx.store
    rows = [service(f"s{number}", "back") for number in range(20)]
    await put(store, networks=[network("back")], services=rows)
    await put(store, tasks=[task("t1", rows[0], "w1", "back")])
    agent = await swarm.connect("w1")
    await swarm.clock.advance(DIFF_S)
    balancers = swarm.leader_state.sessions.balancers
    listings = []
    endpoints_on = balancers.endpoints_on
    balancers.endpoints_on = lambda networks: listings.append(networks) or endpoints_on(networks)

    await put(store, services=[service("public", port=80), service("hidden", "other")])
    async with store.update() as tx:
        tx.services.delete("s1")
        with tx.services.edit("s2") as moved:
            moved.spec.task.networks[0].network = "other"
    await swarm.clock.advance(DIFF_S)

    diff = agent.last("diff")
    assert [item.service_endpoints.id for item in diff.changed] == ["public"]
    assert [item.id for item in diff.removed] == ["s1", "s2"]
    assert listings == []
