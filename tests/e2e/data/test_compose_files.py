"""Ordinary Compose files keep and find their data on three hosts with separate disks.

The tests share one swarm. Each starts without stacks, and has its own names and paths.
"""

import os
import re

import pytest

from tests.e2e.cluster import until
from tests.e2e.data.site import (
    IMAGE,
    WAIT_S,
    Site,
    add_image_volume,
    at,
    bind_volume,
    has_volume,
    service,
    stays,
)

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(400)]

WRITE = "echo orders >/data/rows"
READ = "cat /data/rows"


@pytest.fixture(scope="module")
def started(make_hosts, tmp_path_factory):
    site = Site(make_hosts(3), tmp_path_factory.mktemp("workstation"))
    site.start("manager", "manager")
    return site


@pytest.fixture
def site(started):
    yield started
    if stacks := [one["stack"]["name"] for one in started.json("stack", "ls")]:
        started.swarmpy("stack", "rm", "--volumes", "--quiet", *stacks)


def leave_volume(host, name, text):
    """Leave a volume as `docker compose up` does."""
    script = f"echo {text} >/data/rows"
    host.docker("run", "--rm", "--network=none", "-v", f"{name}:/data", IMAGE, "sh", "-c", script)


# --- Named volumes


def test_the_first_task_goes_to_the_node_that_already_has_its_volume(site):
    host = site.hosts[1]
    leave_volume(host, "prev_data", "orders")
    site.crowd(host, "busy", replicas=1)
    site.write("prev", {"db": service("", "data:/data")}, {"data": {}})
    assert "bound to h2, which already has its data" in site.plan("prev")
    site.deploy("prev")
    assert site.shell("prev_db", READ) == ["orders"]
    assert site.volumes()["prev_data"] == [host]


def test_copies_on_several_nodes_stop_the_deployment_until_one_is_chosen(site):
    for host in site.hosts[1:]:
        leave_volume(host, "twice_data", host.name)
    site.write("twice", {"db": service("", "data:/data")}, {"data": {}})
    error = site.deploy("twice", code=1)
    assert "different data on h2, h3" in error
    assert "swarmpy volume reattach twice_data NODE" in error
    site.swarmpy("volume", "reattach", "twice_data", "h3")
    site.deploy("twice")
    assert site.shell("twice_db", READ) == ["h3"]
    assert has_volume(site.hosts[1], "twice_data")


def test_two_replicas_and_a_proxy_share_one_volume(site):
    web = service("touch /media/upload-$(hostname)", "media:/media", replicas=2)
    proxy = service("httpd -h /media", "media:/media:ro", ports=["8102:80"], depends_on=["web"])
    site.write("media", {"web": web, "proxy": proxy}, {"media": {}})
    plan = site.plan("media")
    assert "media_proxy, media_web will run there" in plan
    assert "scope: node" in plan
    site.deploy("media")
    assert list(site.containers("media_web").values()) == [site.host_of("media_proxy")] * 2
    assert len(site.shell("media_proxy", "ls /media")) == 2


def test_a_renamed_service_starts_after_the_old_one_has_stopped_writing(site):
    def deploy(name):
        # Like a database, it keeps writing for a while after the stop signal.
        script = (
            f"left=-1; trap left=40 TERM; while [ $left != 0 ]; do echo {name} >>/data/log;"
            f" sleep 0.2; left=$((left-1)); done; echo {name}-stopped >>/data/log; exit"
        )
        writer = service(script, "data:/data", stop_grace_period="30s")
        site.write("rename", {name: writer}, {"data": {}})
        site.deploy("rename")

    deploy("db")
    deploy("postgres")
    assert site.shell("rename_postgres", "uniq /data/log") == ["db", "db-stopped", "postgres"]


def test_a_changed_source_is_announced_with_a_remedy_that_works(site):
    def change(source, volumes):
        site.write("src", {"db": service("", f"{source}:/data")}, volumes)
        return site.plan("src"), site.deploy("src", accept="StartsEmpty")

    site.write("src", {"db": service("", "/data")})
    site.deploy("src")
    [old] = site.anonymous_volumes("src_db")
    site.shell("src_db", "touch /data/rows")
    site.write("src", {"db": service("", "data:/data")}, {"data": None})
    until(lambda: f"`name: {old}`" in site.plan("src"), 180, "the node has reported the file")
    earlier = []
    for source in ("data", "dbdata"):
        site.shell("src_db", f"echo {old} >/data/rows")
        host = site.host_of("src_db")
        for output in change(source, {source: None}):
            assert "/data of src_db starts empty" in output
            assert f"stays in volume {old} on {host.name}" in output
            assert f"`name: {old}`" in output
        assert site.shell("src_db", "ls /data") == []
        earlier.append(old)
        old = f"src_{source}"
    for name, settings in zip(earlier, ({"external": True}, {}), strict=True):
        change("kept", {"kept": {"name": name, **settings}})
        assert site.shell("src_db", READ) == [name]


def test_a_standby_that_a_second_mount_makes_useless_is_not_promised(site):
    standby = {"x-swarmpy": {"standby": {"every": "30s", "failover": "auto"}}}
    services = {
        "one": service("", "a:/data", "cache:/cache"),
        "two": service("", "b:/data", "./logs:/logs"),
    }
    site.write("standby", services, {"a": standby, "b": standby, "cache": None})
    for output in (site.plan("standby"), site.deploy("standby")):
        assert re.search(r"standby_a .*cannot fail over.*standby_cache", output)
        assert re.search(r"standby_b .*cannot fail over.*/logs", output)
        assert "fails over" not in output


# --- Host paths and devices


def test_a_task_returns_to_its_host_path_after_a_deployment_and_a_crash(site):
    def write(version):
        script = f"echo {version} >>/data/rows; until rm /tmp/crash; do sleep 0.2; done; exit 1"
        site.write("hop", {"db": service(script, "/srv/hop:/data")})

    site.make_directories("/srv/hop")
    write(1)
    site.deploy("hop")
    host = site.host_of("hop_db")
    site.crowd(host, "busy")
    write(2)
    assert f"/srv/hop is kept on {host.name}" in site.plan("hop")
    site.deploy("hop")
    assert site.shell("hop_db", READ) == ["1", "2"]
    before = site.containers("hop_db")
    host.docker("exec", "--detach", *before, "touch", "/tmp/crash")
    site.until_replaced("hop_db", before)
    until(lambda: site.cluster.running_on(host, "hop_db"), WAIT_S, "the task is reported")
    assert site.shell("hop_db", READ) == ["1", "2", "2"]
    assert site.volumes("--host-paths")["/srv/hop"] == [host]


def test_services_that_share_a_written_path_run_on_one_node(site):
    site.make_directories("/srv/media")
    app = service("echo photo >/media/a.jpg", "/srv/media:/media")
    site.write("split", {"app": app, "proxy": service("", "/srv/media:/media:ro")})
    assert "split_app, split_proxy will run there" in site.plan("split")
    site.deploy("split")
    assert site.shell("split_proxy", "cat /media/a.jpg") == ["photo"]


def test_a_device_decides_the_node_and_host_gateway_gets_a_warning(site):
    host = site.hosts[2]
    host.exec("mknod", "/srv/ttyUSB0", "c", "1", "3")
    site.crowd(host, "busy")
    services = {
        "stick": service(devices=["/srv/ttyUSB0:/dev/ttyUSB0"]),
        "hub": service("httpd -p 8123", network_mode="host"),
        "front": service(extra_hosts=["host.docker.internal:host-gateway"]),
    }
    site.write("ties", services)
    for output in (site.plan("ties"), site.deploy("ties")):
        assert "ties_stick will run on h3" in output
        assert "host-gateway reaches hub only from the same node" in output
    assert site.host_of("ties_stick") == host
    assert len(site.json("service", "ps", "ties_stick")) == 1


# --- Project directories


def test_small_directories_are_seeded_once_and_large_ones_are_refused_together(site):
    files = [site.project("conf") / name / "app.ini" for name in ("one", "two")]
    for file in files:
        file.parent.mkdir()
        file.write_bytes(bytes(17 << 20))
    site.write("conf", {"app": service("", "./one:/etc/one", "./two:/etc/two")})
    error = site.plan("conf", code=1)
    assert [text for text in ("2 bind mounts", "./one", "./two") if text not in error] == []

    for file in files:
        file.write_text(f"{file.parent.name}=1\n")
    assert site.plan("conf").count("with the project's files") == 2
    site.deploy("conf")
    site.shell("conf_app", "echo changed >>/etc/one/app.ini")
    site.write("conf", {"app": service("true", "./one:/etc/one", "./two:/etc/two")})
    site.deploy("conf")
    assert site.shell("conf_app", "cat /etc/*/app.ini") == ["one=1", "changed", "two=1"]


def test_a_member_deploys_an_ordinary_file(site, tmp_path):
    member = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "NO_COLOR": "1"}
    invitation = site.swarmpy("user", "add", "alice", "--role", "edit", "-n", "shop", "--quiet")
    site.swarmpy("user", "accept", invitation.split()[0], environment=member)
    for name in ("config", "data"):
        (site.project("shop") / name).mkdir()
    (site.project("shop") / "config/app.ini").write_text("a=1\n")
    mounts = ("./config:/config", "./data:/data", "/etc/localtime:/etc/localtime:ro")
    site.write("shop", {"web": service("", *mounts)})
    site.deploy("shop", environment=member)
    assert site.shell("shop_web", f"{WRITE}; cat /config/app.ini") == ["a=1"]
    own = "/var/lib/swarmpy-projects/shop/data/rows"
    assert site.host_of("shop_web").exec("cat", own) == "orders\n"


@pytest.mark.parametrize("source", ["workstation", "node"])
def test_inviting_a_viewer_blocks_no_deployment(site, source):
    stack = f"wiki-{source}"

    def deploy(version):
        site.write(stack, {"web": service(f"echo {version} >>/data/rows", "./data:/data")})
        if source == "workstation":
            site.deploy(stack)
            return
        file = f"/srv/{stack}/compose.yaml"
        content = (site.project(stack) / "compose.yaml").read_text()
        site.manager.exec("sh", "-c", f'mkdir -p /srv/{stack}; printf %s "$0" >{file}', content)
        site.cluster.swarmpy(site.manager, "stack", "deploy", "-c", file, stack)

    deploy(1)
    site.swarmpy("user", "add", f"reader-{source}", "--role", "view", "-n", stack, "--quiet")
    deploy(2)
    site.swarmpy("service", "update", "--quiet", "--env-add", "V=3", f"{stack}_web")
    assert "1\n2\n2\n" in site.swarmpy("service", "run", f"{stack}_web", "--", *READ.split())


# --- Anonymous volumes


def test_a_drain_moves_the_volume_of_an_image_and_stack_rm_keeps_it_until_volume_rm(site):
    for host in site.hosts:
        add_image_volume(host, IMAGE, "with-volume:1")
    site.write("down", {"db": service(image="with-volume:1")})
    site.deploy("down")
    site.shell("down_db", WRITE)
    before, engine_name = site.containers("down_db"), site.engine_volume("down_db")
    [(name, [source])] = site.anonymous_volumes("down_db").items()
    try:
        site.swarmpy("node", "drain", source.name)
        site.until_replaced("down_db", before)
        until(lambda: not has_volume(source, engine_name), WAIT_S, "the source copy is removed")
    finally:
        site.set_availability(source, "active")
    target, engine_name = site.host_of("down_db"), site.engine_volume("down_db")
    assert target != source
    assert site.shell("down_db", READ) == ["orders"]

    assert f"{name} stays on {target.name}" in site.swarmpy("stack", "rm", "down")
    assert site.anonymous_volumes("down_db") == {name: [target]}
    assert name in site.swarmpy("volume", "ls")
    assert has_volume(target, engine_name)
    site.swarmpy("volume", "rm", name)
    until(lambda: not has_volume(target, engine_name), WAIT_S, "the data is removed")
    until(lambda: name not in site.volumes(), WAIT_S, "the volume is no longer listed")


def test_stack_rm_right_after_the_first_deployment_keeps_an_anonymous_volume(site):
    site.write("brief", {"db": service("echo started >>/data/rows", "/data")})
    site.deploy("brief")
    host, engine_name = site.host_of("brief_db"), site.engine_volume("brief_db")
    assert re.search(rf"brief_db\.\S+ stays on {host.name}", site.swarmpy("stack", "rm", "brief"))
    assert stays(host, engine_name)
    site.crowd(host, "busy")
    site.deploy("brief")
    assert site.shell("brief_db", READ) == ["started"] * 2


def test_an_empty_anonymous_volume_goes_with_its_stack(site):
    site.write("unused", {"db": service("", "/data")})
    site.deploy("unused")
    [(name, [host])] = site.anonymous_volumes("unused_db").items()
    engine_name = site.engine_volume("unused_db")
    site.swarmpy("stack", "rm", "unused")
    until(lambda: not has_volume(host, engine_name), WAIT_S, "the empty volume is removed")
    until(lambda: name not in site.volumes(), WAIT_S, "the volume is no longer listed")


def test_a_rollback_finds_the_data_of_a_service_that_a_partial_file_removed(site):
    site.write("part", {"web": service(), "db": service("", "/data")})
    site.deploy("part")
    site.shell("part_db", WRITE)
    host, engine_name = site.host_of("part_db"), site.engine_volume("part_db")
    site.write("part", {"web": service()})
    output = site.deploy("part", accept="RemovedWithData")
    [name] = site.anonymous_volumes("part_db")
    assert f"part_db is removed; its data at /data stays in volume {name} on {host.name}" in output
    assert stays(host, engine_name)
    assert site.containers("part_db") == {}
    site.swarmpy("stack", "rollback", "part")
    assert site.shell("part_db", READ) == ["orders"]


def test_scaling_to_zero_keeps_the_logs_and_the_anonymous_volume(site):
    site.write("halt", {"db": service("echo started | tee -a /data/rows", "/data")})
    site.deploy("halt")
    host, engine_name = site.host_of("halt_db"), site.engine_volume("halt_db")
    site.swarmpy("service", "scale", "halt_db=0")
    assert stays(host, engine_name)
    assert "started" in site.swarmpy("service", "logs", "halt_db")
    site.crowd(host, "busy")
    site.swarmpy("service", "scale", "halt_db=1")
    assert site.shell("halt_db", READ) == ["started"] * 2


def test_start_first_stops_first_for_files_in_an_anonymous_volume(site):
    def write(version):
        app = service(f"echo {version} >>/data/rows", "/data", order="start-first")
        site.write("sf", {"app": app})

    write(1)
    site.deploy("sf")
    write(2)
    warning = "sf_app stops first despite start-first"
    until(lambda: warning in site.plan("sf"), 60, "the node reports the volume")
    assert warning in site.deploy("sf")
    assert site.shell("sf_app", READ) == ["1", "2"]


def test_single_replicas_wait_for_a_stopped_engine(site):
    first, host, last = site.hosts
    site.make_directories("/srv/db", "/srv/opt")
    mounts = {"path": "/srv/db:/data", "option": "disk:/data", "anonymous": "/data"}
    services = {name: service("echo started >>/data/rows", one) for name, one in mounts.items()}
    site.write("left", services, {"disk": bind_volume("/srv/opt")})
    for other in (first, last):
        site.set_availability(other, "pause")
    site.deploy("left")
    for other in (first, last):
        site.set_availability(other, "active")
    site.anonymous_volumes("left_anonymous")
    containers = host.docker("ps", "-q").split()
    pids = host.docker("inspect", "-f", "{{.State.Pid}}", *containers).split()

    host.stop_engine()
    try:
        for pid in pids:  # as an engine without live-restore does
            os.kill(int(pid), 9)
        is_reported = lambda: "waiting for it: left_anonymous" in site.status()  # noqa: E731
        until(is_reported, WAIT_S, "status reports the volume")
        assert not any(site.containers(f"left_{name}") for name in mounts)
    finally:
        host.start_engine()
    for waiting in ("left_path", "left_option", "left_anonymous"):
        site.until_reused(waiting, containers)
        until(lambda one=waiting: site.cluster.running_on(first, one), WAIT_S, "it is reported")
        assert site.shell(waiting, READ) == ["started"] * 2


def test_the_options_of_an_existing_volume_are_not_ignored(site):
    host = site.hosts[1]
    site.make_directories("/srv/wanted")
    leave_volume(host, "opts_data", "orders")
    site.write(
        "opts", {"db": service("", "data:/data", on=at(host))}, {"data": bind_volume("/srv/wanted")}
    )
    assert "opts_data on h2 exists with no driver_opts" in site.deploy("opts", code=1)
    site.write("opts", {"db": service("", "data:/data", on=at(host))}, {"data": {}})
    site.deploy("opts")
    assert site.shell("opts_db", READ) == ["orders"]


def test_a_container_keeps_its_files_and_each_task_its_log(site):
    site.write("keep", {"app": service("echo run >>/runs; wc -l </runs", "/data", init=True)})
    site.deploy("keep")
    before = site.containers("keep_app")
    site.swarmpy("stack", "stop", "keep")
    site.swarmpy("stack", "start", "keep")
    site.swarmpy("service", "exec", "keep_app", "--", "killall", "sleep", code=None)

    def lines():
        return re.findall(r"\| (\d+)", site.swarmpy("service", "logs", "keep_app"))

    until(lambda: lines() == ["1", "2", "3"], WAIT_S, "it has run three times in one container")
    assert site.containers("keep_app") == before
