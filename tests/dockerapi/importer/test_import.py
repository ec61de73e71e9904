"""Imports Docker's JSON, and reads the written files back with the Compose loader."""

import base64
import shlex

import pytest

from swarmpy.dockerapi.importer.directory import compose_problems, write_directory
from swarmpy.dockerapi.importer.inventory import take_inventory
from swarmpy.dockerapi.importer.render import render
from swarmpy.dockerapi.importer.source import DockerSwarm, read_swarm
from swarmpy.dockerapi.swarm.schema import decode_service_spec
from swarmpy.dockerapi.swarm.to_native import STACK_LABEL, to_native
from swarmpy.errors import AlreadyExists, EngineUnavailable, InvalidInput
from swarmpy.manifest.load import load_stack

NODES = [
    {"ID": f"id{n}", "Spec": {"Labels": {}}, "Description": {"Hostname": f"host{n}"}}
    for n in (1, 2, 3)
]


def labels(stack):
    return {STACK_LABEL: stack} if stack else {}


def service(name, stack="shop", *, task=None, spec=None, **container):
    template = {"ContainerSpec": {"Image": "nginx:1", **container}, **(task or {})}
    written = {"Name": name, "Labels": labels(stack), "TaskTemplate": template, **(spec or {})}
    return {"ID": name, "Spec": written}


def network(name, stack="", subnet="10.0.1.0/24", **fields):
    ipam = {"Config": [{"Subnet": subnet}]}
    row = {"Id": f"id-{name}", "Name": name, "Scope": "swarm", "Driver": "overlay", "IPAM": ipam}
    return {**row, "Labels": labels(stack), **fields}


def on(*names):
    return {"Networks": [{"Target": f"id-{name}"} for name in names]}


def file(name, stack="", data=b"x"):
    return {"Spec": {"Name": name, "Labels": labels(stack), "Data": base64.b64encode(data)}}


def uses(kind, *names):
    return [
        {f"{kind}Name": name, "File": {"Name": f"/f{i}", "Mode": 0o444}}
        for i, name in enumerate(names)
    ]


def volume(name, stack="", target="/data", **options):
    options = {"Labels": labels(stack), **options}
    return {"Type": "volume", "Source": name, "Target": target, "VolumeOptions": options}


def task(slot, node, state="running", at="2"):
    status = {"State": state, "ContainerStatus": {"ContainerID": "c"}}
    return {"ServiceID": "shop_db", "Slot": slot, "NodeID": node, "Status": status, "CreatedAt": at}


def rendered(*services, nodes=NODES, **objects):
    swarm = DockerSwarm(list(services), nodes=nodes, address_pools=["10.0.0.0/8"], **objects)
    return render(take_inventory(swarm))


@pytest.fixture
def load(tmp_path):
    def stacks(result):
        write_directory(result, tmp_path / "out", overwrite=True)
        for path in result.secrets.values():
            (tmp_path / "out" / path).write_text("value")
        return {
            name: load_stack([tmp_path / "out" / path], name=None, environment={"A": "wrong"}).spec
            for name, path in result.stacks.items()
        }

    return stacks


def test_a_service_keeps_its_settings(load):
    update = {"Parallelism": 2, "Delay": 10**9, "Order": "start-first", "FailureAction": "rollback"}
    row = service(
        "shop_web",
        Command=["sh", "-c"],
        Args=["echo $A ${A:-b} $$"],
        Env=["PRICE=$5", "EMPTY=", "NUMBER=1e3", "TEXT=a\nb: #c", "$KEY=no"],
        Labels={"a$A": "$A"},
        User="1:2",
        Hosts=["10.1.1.1 db"],
        CapabilityAdd=["CAP_NET_ADMIN"],
        Healthcheck={"Test": ["CMD-SHELL", "test $A"], "Interval": 5 * 10**8},
        Mounts=[{"Type": "bind", "Source": "/srv/$A", "Target": "/srv", "ReadOnly": True}],
        task={
            "Resources": {
                "Limits": {"NanoCPUs": 5 * 10**8},
                "Reservations": {"MemoryBytes": 2**26},
            },
            "RestartPolicy": {"Condition": "on-failure", "MaxAttempts": 3},
            "Placement": {"Constraints": ["node.role==worker"], "MaxReplicas": 2},
            **on("shop_default"),
        },
        spec={
            "Mode": {"Replicated": {"Replicas": 3}},
            "UpdateConfig": update,
            "RollbackConfig": {"Parallelism": 0},
            "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]},
        },
    )
    result = rendered(row, networks=[network("shop_default", "shop")])
    expected = to_native(decode_service_spec(row["Spec"]), {"id-shop_default": "shop_default"}).spec
    expected.labels.clear()
    expected.replace_unhealthy.immediately = True
    expected.task.containers[0].name = "web"
    assert list(load(result)["shop"].services) == [expected]
    assert result.warnings == compose_problems(result) == []


def test_an_unhealthy_task_is_still_replaced_at_once(load):
    [stack] = load(rendered(service("shop_web"))).values()
    assert stack.services[0].replace_unhealthy.immediately


def test_resources_keep_their_names_whatever_their_prefix(load):
    mounts = [
        volume("shop_data", "shop", "/a"),
        volume("data", "shop", "/b"),
        volume("shop_old", "", "/c"),
        volume("log-{{.Task.Slot}}", "shop", "/d"),
    ]
    [stack] = load(rendered(service("shop_db", Mounts=mounts))).values()
    sources = [mount.source for mount in stack.services[0].task.containers[0].mounts]
    assert sources == [mount["Source"] for mount in mounts]
    assert {one.name for one in stack.volumes} == {"shop_data", "data"}


def test_what_several_stacks_use_is_created_by_the_script(load):
    result = rendered(
        service("shop_web", task=on("shop_front", "shop_back"), Secrets=uses("Secret", "key")),
        service("blog_web", "blog", task=on("shop_front")),
        networks=[network("shop_front", "shop"), network("shop_back", "shop", "172.30.0.0/24")],
        secrets=[file("key"), file("old")],
    )
    stacks = load(result)
    assert [(one.name, one.subnet) for one in stacks["shop"].networks] == [
        ("shop_back", "172.30.0.0/24")
    ]
    assert stacks["blog"].services[0].task.networks[0].network == "shop_front"
    assert result.files["prepare.sh"].decode().splitlines()[-2:] == [
        "exists network shop_front || swarmpy network create --driver=overlay -- shop_front",
        "exists secret key || swarmpy secret create -- key secrets/key",
    ]
    assert result.secrets == {"key": "secrets/key"}
    assert result.warnings == ["secret old is left out: no imported service uses it"]


def test_services_without_a_stack_keep_their_dns_name_and_stay_apart(load):
    result = rendered(service("a", ""), service("b", ""), service("standalone_c", "standalone"))
    stack = load(result)["standalone-2"]
    assert [one.name for one in stack.services] == ["standalone-2_a", "standalone-2_b"]
    assert len({one.task.networks[0].network for one in stack.services}) == 2
    assert "service a is renamed to standalone-2_a" in result.warnings[0]


def test_a_service_stays_on_the_host_network(load):
    result = rendered(service("shop_a", task=on("host")), networks=[network("host", Driver="host")])
    stack = load(result)["shop"]
    assert [(one.name, one.driver) for one in stack.networks] == [("shop_host", "host")]
    assert stack.services[0].task.networks[0].network == "shop_host"


@pytest.mark.parametrize(
    ("tasks", "constraints", "warning"),
    [
        ([task(1, "id2"), task(1, "id1", "failed", "1")], ["node.hostname==host2"], ""),
        ([task(1, "id1", "failed", "1"), task(1, "id3", "failed")], ["node.hostname==host3"], ""),
        ([task(1, "id1"), task(2, "id3")], ["node.hostname in (host1, host3)"], "their own volume"),
        ([task(1, "id1", "rejected")], [], "no task shows which node has volume data"),
    ],
)
def test_a_service_is_restricted_to_the_nodes_with_its_data(load, tasks, constraints, warning):
    result = rendered(service("shop_db", Mounts=[volume("data")]), tasks=tasks)
    assert load(result)["shop"].services[0].task.placement.constraints == constraints
    assert [warning in text for text in result.warnings] == [True] * bool(warning)


def test_a_network_volume_keeps_its_options_and_needs_no_node(load):
    options = {"type": "nfs", "device": ":/data", "o": "addr=10.1.1.1"}
    mount = volume("shop_data", "shop", DriverConfig={"Name": "local", "Options": options})
    stack = load(rendered(service("shop_db", Mounts=[mount]), tasks=[task(1, "id1")]))["shop"]
    assert stack.volumes[0].options == options
    assert not stack.services[0].task.placement.constraints


def test_constraints_refer_to_hostnames_in_place_of_node_ids(load):
    placement = {"Constraints": ["Node.ID != id2", "node.platform.arch == x86_64"]}
    stack = load(rendered(service("shop_db", task={"Placement": placement})))["shop"]
    assert stack.services[0].task.placement.constraints == [
        "node.hostname!=host2",
        "node.platform.arch==amd64",
    ]


def test_what_cannot_be_carried_over_is_named():
    result = rendered(
        service("shop_a", task=on("lan")),
        service("shop_b", Mounts=[{"Type": "cluster", "Source": "v", "Target": "/v"}]),
        service("shop_c", Mounts=[volume("")]),
        service("shop_d", task={"Placement": {"Constraints": ["node.role==boss"]}}),
        networks=[network("lan", Driver="macvlan")],
    )
    assert [text.partition(":")[0] for text in result.warnings] == [
        "network lan is left out",
        "service shop_a is left out",
        "service shop_b is left out",
        "service shop_c",
    ]
    assert compose_problems(result)[0].startswith("fix before deploying: shop.yaml:")


def test_names_from_the_source_stay_inside_the_directory(load, tmp_path):
    names = ["../../up", "/etc/abs", "..", "Same", "same", "a\nb"]
    configs = [file(name, data=name.encode()) for name in names]
    result = rendered(*(service(f"s{i}", name) for i, name in enumerate(names)), configs=configs)
    assert len(load(result)) == len(names)
    assert [path.name for path in tmp_path.iterdir()] == ["out"]
    assert {path.read_text() for path in (tmp_path / "out/configs").iterdir()} == set(names)


def test_the_script_quotes_values():
    value = "it's $HOME `id`"
    nodes = [{**NODES[0], "Spec": {"Labels": {"note": value}}}]
    words = shlex.split(rendered(nodes=nodes).files["prepare.sh"].decode().splitlines()[-1])
    assert f"--label-add=note={value}" in words


def test_binary_config_data_survives(load):
    row = service("shop_a", Configs=uses("Config", "shop_page"))
    stack = load(rendered(row, configs=[file("shop_page", "shop", b"\xff$A\r\n")]))["shop"]
    assert [(one.name, one.data) for one in stack.configs] == [("shop_page", b"\xff$A\r\n")]


def test_files_are_overwritten_only_on_request_and_never_through_a_symlink(tmp_path):
    result, out, other = rendered(service("shop_a")), tmp_path / "out", tmp_path / "other"
    out.mkdir()
    other.write_text("mine")
    (out / "shop.yaml").symlink_to(other)
    with pytest.raises(AlreadyExists, match=r"shop\.yaml already exists"):
        write_directory(result, out, overwrite=False)
    assert [path.name for path in out.iterdir()] == ["shop.yaml"]
    write_directory(result, out, overwrite=True)
    assert other.read_text() == "mine"
    assert (out / "shop.yaml").stat().st_mode & 0o777 == 0o600
    with pytest.raises(InvalidInput, match="cannot write to"):
        write_directory(result, other, overwrite=True)


async def test_a_missing_socket_is_reported(tmp_path):
    with pytest.raises(EngineUnavailable, match="cannot connect"):
        await read_swarm(f"unix://{tmp_path}/none")
