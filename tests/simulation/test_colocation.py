"""A Compose stack stays on one node, and shares no host path with a copy of itself."""

import pytest
import yaml

from swarmpy.core.model.task import is_serving
from swarmpy.core.model.volumes import engine_name
from swarmpy.core.scheduler import colocation
from swarmpy.errors import WrongState
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_DRAIN
from tests.simulation.test_data import PATH, ROW, for_each, leave, simulate, simulated

pytestmark = pytest.mark.slow

SHOP = {
    "cache": {},
    "db": {"volumes": ["data:/data"], "depends_on": ["cache"]},
    "web": {"volumes": ["uploads:/data"], "depends_on": ["db"]},
    "worker": {"depends_on": ["db"]},
}
PROXY = {"image": "traefik:3", "volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro"]}
SITE = {"labels": ["traefik.enable=true"]}
STANDBY = {"x-swarmpy": {"standby": {"every": "10s"}}}
WRITER = {"volumes": [f"{PATH}:/data"]}


def pinned(node):
    return {"deploy": {"placement": {"constraints": [f"node.id == {node}"]}}}


def reserving(gib):
    return {"deploy": {"resources": {"reservations": {"memory": f"{gib}g"}}}}


def nodes(scene, stack="s"):
    return {x.node_id for x in scene.view.tasks if x.stack_name == stack and is_serving(x)}


async def deploy(scene, services, stack="s", version=1, volume=None, **settings):
    """Also check that the plan names the node of each service with one task."""
    file = {
        "services": {name: {"image": f"demo:{version}", **one} for name, one in services.items()},
        "volumes": {"data": volume, "uploads": volume},
        "networks": {"edge": {"name": "edge", "external": stack != "s"}},
        "x-swarmpy": settings,
    }
    spec = load_stack_text(yaml.safe_dump(file), name=stack, deployed={}).spec
    plan = await scene.call("DeployStack", api.DeployStackRequest(spec=spec, dry_run=True), 0)
    await scene.call("DeployStack", api.DeployStackRequest(spec=spec), 30)
    for one in plan.forecasts if settings.get("colocate", True) else ():
        own = [
            x.node_id for x in scene.view.tasks if x.service_name == one.service and is_serving(x)
        ]
        assert len(own) > 1 or own == list(one.nodes), one
    return {one.code for one in plan.findings if not one.verbose}


async def rebalance(scene):
    await scene.call("Rebalance", api.RebalanceRequest(), 30)


async def why(scene, name):
    return (await scene.call("Explain", api.ExplainRequest(target=name), 0)).tasks[0].summary


@simulated
async def test_a_stack_keeps_its_node_through_releases_and_other_stacks_spread(scene):
    stateless = {"a": {}, "b": {"deploy": {"update_config": {"order": "stop-first"}}}}
    await deploy(scene, SHOP)
    await deploy(scene, stateless, "t")
    [first], [second] = nodes(scene), nodes(scene, "t")
    await deploy(scene, SHOP | {"new": {}}, version=2)
    await deploy(scene, stateless, "t", version=2)
    await rebalance(scene)
    assert {first} == nodes(scene) != nodes(scene, "t") == {second}
    assert "its stack prefers this node" in await why(scene, "s_worker")


@simulated
async def test_replicas_spread_and_one_is_on_the_node_of_the_stack(scene):
    await deploy(scene, SHOP | {"cache": {"scale": 3}, "api": {"scale": 2, **SHOP["web"]}})
    assert len(set(scene.nodes("cache"))) == 3
    assert {*scene.nodes("api")} == {*scene.nodes("db")} < {*scene.nodes("cache")}


@for_each("volume", "path", "constraint")
async def test_the_first_service_starts_where_a_later_one_must_run(scene, cause):
    if cause != "constraint":
        leave(scene, "w2", PATH if cause == "path" else "s_data", ROW)
    db = SHOP["db"] | {"path": WRITER, "constraint": pinned("w2")}.get(cause, {})
    await deploy(scene, SHOP | {"db": db})
    assert nodes(scene) == {"w2"}


@simulated
async def test_the_key_turns_it_off_and_a_rebalance_gathers_the_stack(scene):
    services = {"a": {}, "b": {}, "c": {}}
    await deploy(scene, services, colocate=False)
    await deploy(scene, services)
    assert len(nodes(scene)) == 3
    await rebalance(scene)
    assert len(nodes(scene)) == 1


@simulated
async def test_reservations_leave_room_for_the_service_with_data(scene):
    leave(scene, "w2", PATH, ROW)
    await deploy(scene, {"cache": reserving(5), "db": SHOP["db"] | WRITER | reserving(5)})
    assert scene.nodes("db") == ["w2"] != scene.nodes("cache")
    assert "its stack prefers w2" in await why(scene, "s_cache")


def test_services_beyond_the_limit_spread(monkeypatch):
    async def scenario(scene):
        await deploy(scene, {"a": {}, "b": {}, "c": {}})
        assert scene.nodes("a") == scene.nodes("b") != scene.nodes("c")

    monkeypatch.setattr(colocation, "MAX_TASKS", 2)
    simulate(scenario)


@for_each(None, STANDBY)
async def test_a_drain_moves_each_stack_to_one_node(scene, volume):
    async def set_others(availability):
        for node in ("m1", "w2"):
            await scene.set_node(node, availability)

    await set_others(AVAILABILITY_DRAIN)
    for stack in "stu":
        await deploy(scene, SHOP, stack, volume=volume)
    await set_others(AVAILABILITY_ACTIVE)
    await scene.set_node("w1", AVAILABILITY_DRAIN)
    await scene.swarm.run_for(60)
    assert sum(is_serving(x) and x.node_id != "w1" for x in scene.view.tasks) == 12
    assert [len(nodes(scene, stack)) for stack in "stu"] == [1, 1, 1]


@simulated
async def test_standbys_share_a_node_and_the_removal_names_the_converted_volumes(scene):
    await deploy(scene, SHOP)
    await deploy(scene, SHOP, volume=STANDBY)
    [standby] = {row.standby.node_id for row in scene.view.volumes}
    [node], name = nodes(scene), engine_name(scene.volume)
    assert standby not in {"", node}
    found = (await scene.remove_stack()).findings
    assert {"nodes": node, "key": "data", "name": name} in [dict(one.facts) for one in found]


@simulated
async def test_sites_follow_their_proxy_or_are_a_problem(scene):
    for host in scene.swarm.hosts.values():
        host.runtime.has_other_paths = True
    edge = {"networks": ["edge"]}
    services = {"a": SITE, "db": SHOP["db"] | pinned("w1"), "cache": {}}
    services["proxy"] = PROXY | edge | pinned("w2")
    await deploy(scene, services)
    await deploy(scene, {"a": {}, "site": SITE | edge}, "t")
    assert (scene.nodes("a"), nodes(scene, "t"), scene.problems()) == (["w2"], {"w2"}, {})
    await deploy(scene, services | {"a": SITE | pinned("m1")})
    assert scene.problems()["ProxyOnOtherNode"].name == "s_a"


@for_each(("demo:1", "docker.io/library/demo:2"), ("s-db:1", "t-db:2"))
async def test_a_copy_of_a_stack_may_write_to_its_path_only_on_purpose(scene, images):
    first, copy = ({"db": WRITER | {"image": image}} for image in images)
    await deploy(scene, first)
    with pytest.raises(WrongState, match=r"t_db would write to /srv/db, where s_db"):
        await deploy(scene, copy, "t")
    await deploy(scene, copy, "t", share_paths_with=["s"])
    assert nodes(scene, "t") == nodes(scene)
    assert "PathOfOtherStack" not in await deploy(scene, copy, "t") | await deploy(scene, first)


@pytest.mark.accepts("StartsEmpty")
@simulated
async def test_other_sharing_gets_a_note_and_another_node_has_its_own_path(scene):
    await deploy(scene, {"db": WRITER | pinned("w1")})
    assert "PathOfOtherStack" in await deploy(scene, {"a": WRITER | {"image": "other:1"}}, "t")
    assert "PathOfOtherStack" not in await deploy(scene, {"db": WRITER | pinned("w2")}, "u")


@simulated
async def test_a_copy_of_a_stack_may_write_to_its_volume_only_on_purpose(scene):
    services, external = {"db": {"volumes": ["data:/data"]}}, {"name": "s_data", "external": True}
    await deploy(scene, services)
    with pytest.raises(WrongState, match=r"t_db would write to s_data, where s_db"):
        await deploy(scene, services, "t", volume=external)
    others = {"a": {"volumes": ["data:/data:ro"]}, "b": {"volumes": ["data:/backup"]}}
    await deploy(scene, others, "u", volume=external)
    await deploy(scene, services, "t", volume=external, share_paths_with=["s"])
    await deploy(scene, services, "t", version=2, volume=external)
    await deploy(scene, services, version=2)
    assert nodes(scene, "t") == nodes(scene)


def share(kind, device, options=""):
    return {"driver_opts": {"type": kind, "device": device, "o": options}}


@for_each(
    (share("nfs", ":/db", "addr=nas,nfsvers=4"), share("nfs4", "NAS:/db/")),
    (share("cifs", "//nas/db"), share("cifs", "//files/DB", "username=t, addr=nas")),
)
async def test_a_copy_of_a_stack_may_write_to_its_export_only_on_purpose(scene, volumes):
    services = {"db": {"volumes": ["data:/data"]}}
    await deploy(scene, services, volume=volumes[0])
    with pytest.raises(WrongState, match=r"t_db would write to nas:/db, where s_db"):
        await deploy(scene, services, "t", volume=volumes[1])
    await deploy(scene, services, "u", volume=share("nfs", "nas:/staging"))
    await deploy(scene, services, "t", volume=volumes[1], share_paths_with=["s"])
    await deploy(scene, services, version=2, volume=volumes[0])


@for_each(({}, 1), (WRITER, 1), ({"x-swarmpy": {"disruption": {"max_unavailable": 0}}}, 2))
async def test_rebalance_moves_data_to_reunite_a_stack(scene, case):
    more, count = case
    db, web = {"volumes": ["data:/data"]} | more, more | {"volumes": ["uploads:/data"]}
    await deploy(scene, {"db": db | pinned("w2"), "web": web | pinned("w1")})
    await deploy(scene, {"db": db, "web": web})
    planned = await scene.call("Rebalance", api.RebalanceRequest(dry_run=True), 30)
    assert (len(planned.moves), nodes(scene)) == (2 - count, {"w1", "w2"})
    await rebalance(scene)
    assert (len(nodes(scene)), scene.problems()) == (count, {})
    assert not (await scene.call("Rebalance", api.RebalanceRequest(), 0)).moves
