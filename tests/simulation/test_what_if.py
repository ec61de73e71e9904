"""`node what-if` is compared with a real loss: the host is destroyed, and its commands are run."""

import asyncio
import json
import re
import shlex

import pytest
import yaml

from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.pb.what_if_pb2 import NodeWhatIfRequest
from tests.operator_sim.observations import record_file
from tests.operator_sim.scenario import HOST_PATHS, Scenario
from tests.operator_sim.simulated import SimulatedSwarm
from tests.operator_sim.virtual_cli import virtual_clients
from tests.support.fakes import virtual_loop

pytestmark = pytest.mark.slow

BACKUP = {"backup": {"schedule": "@every 30s"}}
STANDBY = {"standby": {"every": "10s"}}
AUTOMATIC = {"standby": {"every": "10s", "failover": "auto"}}
DUMP = {"backup": {"schedule": "@every 30s", "command": ["echo", "dump"]}}
NFS = {"driver_opts": {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/data"}}
REMOTE = "rest:https://backups.test/"


def service(*mounts, **fields):
    """Its tasks write to "/mnt/NUMBER", and may run on the nodes that have the label."""
    targets = [(*mount.partition(":")[::2], f"/mnt/{n}") for n, mount in enumerate(mounts)]
    volumes = [":".join(filter(None, (source, path, mode))) for source, mode, path in targets]
    placement = {"constraints": ["node.labels.app == yes"]}
    deploy = {"placement": placement, **fields.pop("deploy", {})}
    return {"image": "app:1", "restart": "always", "volumes": volumes, "deploy": deploy, **fields}


class Site:
    def __init__(self, swarm, directory):
        self.swarm, self.directory = swarm, directory

    async def run(self, *argv, exit_code=0, user=""):
        command = await self.swarm.swarmpy(list(argv), user)
        text = "\n".join(line.text for line in command.lines)
        assert command.exit_code == exit_code, f"{argv}: {text}"
        return text

    async def label(self, *nodes):
        for node in nodes:
            await self.run("node", "update", "--label", "app=yes", node)

    async def add_repository(self, location=REMOTE):
        (password := self.directory / "password").write_text("secret")
        await self.run("repository", "add", "main", location, "--password-file", str(password))

    async def deploy(self, services, verb="deploy", exit_code=0, stack=None, **volumes):
        declared = {
            name: one if "driver_opts" in one else {"x-swarmpy": one}
            for name, one in volumes.items()
        }
        file = self.directory / "compose.yaml"
        document = {"services": services, "volumes": declared}
        if stack:
            document["x-swarmpy"] = stack
        file.write_text(yaml.safe_dump(document))
        flags = ("-c", str(file), "--resolve-image", "never")
        return await self.run("stack", verb, *flags, "shop", exit_code=exit_code)

    async def what_if(self, node):
        return json.loads(await self.run("node", "what-if", node, "--format", "json"))

    async def lose(self, node):
        """Destroy a host, follow the answer, and return it."""
        answer = await self.what_if(node)
        await self.swarm.break_node("lose", node)
        await asyncio.sleep(15 + answer["wait_s"])
        for command in answer["commands"]:
            await self.run(*shlex.split(command)[1:])
        await asyncio.sleep(20)
        return answer

    def recovered_at_ms(self, name, target):
        """Return the time of the last write that a service's current task has found, or None."""
        first, *_, last = (task for task in self.swarm.tasks if task.service == name)
        assert last.ended_s > self.swarm.now(), f"{name} does not run"
        count = last.found[target].get(record_file(first.id, target))
        return count and (self.swarm.epoch_s + first.writes_s[count - 1]) * 1000

    def last_found_ms(self, target="/mnt/0"):
        """Return the time of the newest write of any earlier task that the last one has found."""
        *earlier, last = self.swarm.tasks
        assert last.ended_s > self.swarm.now(), "it does not run"
        counts = ((one, last.found[target].get(record_file(one.id, target))) for one in earlier)
        return (self.swarm.epoch_s + max(one.writes_s[n - 1] for one, n in counts if n)) * 1000

    def check_copy(self, data, name, target):
        promised = next((one["taken_at_ms"] for one in data["copies"] if one["is_usable"]), None)
        expected = promised and pytest.approx(promised, abs=1500)
        assert self.recovered_at_ms(name, target) == expected, data


@pytest.fixture
def simulate(tmp_path):
    def run(scenario, managers=1, workers=2):
        async def main(_rng):
            swarm = SimulatedSwarm(Scenario(seed=1, managers=managers, workers=workers, steps=()))
            with virtual_clients():
                async with swarm.cluster:
                    await swarm.remove_taint()
                    writing = asyncio.create_task(swarm.run_tasks())
                    try:
                        await scenario(Site(swarm, tmp_path))
                    finally:
                        writing.cancel()
                    swarm.cluster.raise_if_broken()

        virtual_loop.run(main, 1)

    return run


def by_name(answer):
    return {data["name"]: data for data in answer["data"]}


@pytest.mark.long
def test_the_commands_return_the_copies_that_the_answer_names(simulate):
    lost, other = "m1", "m2"

    async def scenario(site):
        await site.add_repository()
        await site.label(lost)
        services = {
            "saved": service("saved", "saved2"),
            "copied": service("copied", "copied2"),
            "mixed": service("main", "side", "cache"),
            "auto": service("auto"),
            "stale": service("stale"),
            "plain": service("plain", HOST_PATHS[0], ""),
            "slot": service("slot", **{"x-swarmpy": {"stateful": True}}),
            "shared": service("nfs"),
            "fixed": service(deploy={"placement": {"constraints": [f"node.id == {lost}"]}}),
        }
        await site.deploy(
            services, saved=BACKUP, saved2=BACKUP, copied=STANDBY, copied2=STANDBY, main=STANDBY,
            side=BACKUP, cache={}, auto=AUTOMATIC, plain={},
            slot={"scope": "slot", **BACKUP}, nfs=NFS, stale={"standby": {"every": "1h"}, **BACKUP},
        )  # fmt: skip
        await site.label(other)
        await asyncio.sleep(75)
        answer = await site.lose(lost)

        data = by_name(answer)
        [anonymous] = (name for name, one in data.items() if one["kind"] == "anonymous")
        expected = {
            "shop_saved": ("restore", "saved", 0),
            "shop_saved2": ("restore", "saved", 1),
            "shop_copied": ("failover", "copied", 0),
            "shop_copied2": ("failover", "copied", 1),
            "shop_main": ("failover", "mixed", 0),
            "shop_side": ("restore", "mixed", 1),
            "shop_cache": ("none", "mixed", 2),
            "shop_auto": ("automatic-failover", "auto", 0),
            "shop_stale": ("restore", "stale", 0),
            "shop_plain": ("none", "plain", 0),
            HOST_PATHS[0]: ("none", "plain", 1),
            anonymous: ("none", "plain", 2),
            "shop_slot-shop_slot-0": ("restore", "slot", 0),
        }
        assert data.keys() == expected.keys()
        for name, (recovery, user, number) in expected.items():
            assert (data[name]["recovery"], data[name]["services"]) == (recovery, [f"shop_{user}"])
            site.check_copy(data[name], user, f"/mnt/{number}")
        assert answer["keeps_quorum"]
        assert [(one["service"], one["count"]) for one in answer["unplaceable"]] == [
            ("shop_fixed", 1)
        ]

    simulate(scenario, managers=3, workers=0)


def printed_commands(text):
    return re.findall(r"^ +(swarmpy (?:node|volume) .*)$", text, re.MULTILINE)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("mounts", "verbs"),
    [
        (("db", "files"), ["demote", "rm", "restore", "failover"]),
        (("db", "./uploads"), ["demote", "rm", "restore", "failover"]),
        (("db",), ["failover", "demote", "rm"]),
    ],
)
def test_status_and_why_print_the_remaining_steps_of_the_answer(simulate, mounts, verbs):
    async def scenario(site):
        await site.add_repository()
        await site.label("m1")
        yearly = {"backup": {"schedule": "@yearly"}}
        await site.deploy({"db": service(*mounts)}, stack=yearly, db=STANDBY, files={})
        await site.run("stack", "backup", "shop")
        await site.label("m2")
        await asyncio.sleep(40)  # between two rounds of the standby
        answer = await site.what_if("m1")
        commands = answer["commands"]
        assert [command.split()[2] for command in commands] == verbs
        await site.swarm.break_node("lose", "m1")
        await asyncio.sleep(40)

        assert printed_commands(await site.run("why", "shop_db")) == commands
        for number, command in enumerate(commands):
            status = await site.run("status", exit_code=4)
            assert printed_commands(status) == commands[number:], status
            assert "swarmpy machine add --replace m1 USER@HOST" in status
            await site.run(*shlex.split(command)[1:])
            await asyncio.sleep(10)
            if "failover" in command:
                site.check_copy(by_name(answer)["shop_db"], "db", "/mnt/0")
        [former] = site.swarm.cluster.leader().daemon.store.view.cluster.former_nodes
        assert former.spec.role == NODE_ROLE_MANAGER, "its replacement must not be a worker"

    simulate(scenario, managers=3, workers=0)


def test_data_that_no_running_task_writes_is_listed(simulate):
    async def scenario(site):
        await site.add_repository()
        await site.label("w1")
        services = {
            "idle": service("idle"),
            "cron": service(
                "cron",
                **{"x-cron": {"schedule": "@every 20s"}},
                restart="no",
                environment={"EXIT_AFTER_S": "1"},
            ),
            "reader": service("read:ro"),
            "folder": service("./data"),
            "dump": service("dump"),
            "each": service("each", HOST_PATHS[0], deploy={"mode": "global"}),
        }
        await site.deploy(services, idle=BACKUP, cron={}, read=BACKUP, dump=DUMP, each={})
        await site.run("service", "scale", "shop_idle=0")
        await asyncio.sleep(45)
        await site.label("w2")
        answer = await site.lose("w1")
        found = {
            name: (one["kind"], *one["services"], one["recovery"], len(one["copies"]))
            for name, one in by_name(answer).items()
        }
        assert found == {
            HOST_PATHS[0]: ("per-node", "shop_each", "none", 0),
            "/var/lib/swarmpy-projects/shop/data": ("host-path", "shop_folder", "none", 0),
            "shop_cron": ("volume", "shop_cron", "none", 0),
            "shop_dump": ("volume", "shop_dump", "none", 1),
            "shop_each": ("per-node", "shop_each", "none", 0),
            "shop_idle": ("volume", "shop_idle", "restore", 1),
            "shop_read": ("volume", "shop_reader", "restore", 1),
        }
        running = {one.service for one in site.swarm.tasks if one.node == "w2"}
        assert running == {"cron", "dump", "each", "reader"}
        assert [one["service"] for one in answer["unplaceable"]] == ["shop_folder"]
        await site.run("service", "scale", "shop_idle=1")
        assert site.recovered_at_ms("idle", "/mnt/0")

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("managers", "location", "commands", "recovery"),
    [
        (
            2,
            "",
            ["init --force-new-cluster", "volume failover --force shop_db"],
            "failover",
        ),
        (1, REMOTE, [f"restore --repository {REMOTE}"], "restore"),
        (1, "", [], "none"),
    ],
)
def test_a_standby_without_quorum_is_a_warning(simulate, managers, location, commands, recovery):
    async def scenario(site):
        other = "m2" if managers == 2 else "w1"
        if location:
            await site.add_repository(location)
        await site.label("m1")
        output = await site.deploy({"db": service("db")}, db=STANDBY)
        assert re.search(
            "^warning: volume shop_db.* standby cannot take over from m1", output, re.MULTILINE
        )
        await site.label(other)
        await asyncio.sleep(60)
        assert "note: volume shop_db: its standby cannot take over" in await site.run("status")
        answer = await site.what_if("m1")
        assert (answer["keeps_quorum"], answer["commands_host"]) == (False, other)
        assert answer["commands"] == [f"swarmpy {words}" for words in commands]
        assert any("return to their backup of" in one for one in answer["notes"]) == bool(location)
        [data] = answer["data"]
        assert (data["recovery"], data["copies"][0]["is_usable"]) == (recovery, bool(commands)), (
            data
        )
        only_copies = (await site.what_if(other))["only_copies"]
        assert [(one["kind"], one["name"]) for one in only_copies] == [("standby", "shop_db")]

    simulate(scenario, managers, workers=2 - managers)


@pytest.mark.long
def test_a_restore_runs_where_the_data_is_and_names_the_workers_that_it_removes(simulate):
    async def scenario(site):
        await site.add_repository()
        await site.label("w2")
        await site.deploy({"db": service("db")}, db=BACKUP)
        await asyncio.sleep(60)
        answer = await site.what_if("m1")
        assert answer["commands_host"] == "w2"
        assert not any("also removes" in note for note in answer["notes"])

        def on(rule):
            return {"placement": {"constraints": [f"node.labels.{rule} == yes"]}}

        await site.run("node", "update", "--label", "a=yes", "--label", "b=yes", "m1")
        services = {"db": service("db"), **{x: service(x * 2, deploy=on(x)) for x in "ab"}}
        await site.deploy(services, db=BACKUP, aa=STANDBY, bb=STANDBY)
        await site.run("node", "update", "--label", "a=yes", "w1")
        await site.run("node", "update", "--label", "b=yes", "w2")
        await asyncio.sleep(60)
        answer = await site.what_if("m1")
        assert answer["commands_host"] == "w2"
        assert "add it again: swarmpy machine add --replace w1 " in answer["notes"][-1]

    simulate(scenario)


@pytest.mark.long
def test_status_offers_a_removed_hosts_data_before_its_backup(simulate):
    async def scenario(site):
        await site.add_repository()
        await site.label("w1")
        await site.deploy({"db": service("db")}, db=BACKUP)
        await asyncio.sleep(45)
        await site.run("node", "rm", "--force", "w1")
        await asyncio.sleep(30)
        status = await site.run("status", exit_code=4)
        status = status[status.index("VolumeUnreachable") :]
        assert status.index("machine add --replace w1") < status.index("volume restore")

    simulate(scenario)


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_directory_repository_is_lost_with_the_node_whose_disk_has_it(simulate, is_shared):
    async def scenario(site):
        runtime = site.swarm.cluster.hosts["w1"].runtime
        runtime.directories["/backups"] = {"config": b"1"}
        runtime._mounts.host_paths.network_paths = {"/backups"} if is_shared else set()
        await site.add_repository("/backups")
        await site.label("w1")
        await site.deploy({"db": service("db")}, db=BACKUP)
        await asyncio.sleep(45)
        answer = await site.what_if("w1")
        assert [one["service"] for one in answer["unplaceable"]] == ["shop_db"], "w2 has no label"
        assert answer["data"][0]["recovery"] == ("restore" if is_shared else "none"), answer
        assert [one["name"] for one in answer["only_copies"]] == ([] if is_shared else ["main"])

    simulate(scenario)


def test_data_without_a_backup_is_one_note_for_those_who_may_read_it(simulate):
    async def scenario(site):
        await site.label("w1")
        services, note = {"db": service("a", "b", "c:ro")}, "no backup of shop_a, shop_b: "
        volumes = {"a": {}, "b": {}, "c": {}}
        assert note in await site.deploy(services, "plan", 2, **volumes)
        assert f"note: {note}" in await site.deploy(services, **volumes)
        assert note not in await site.deploy(services, **volumes), "the data is no longer new"
        assert f"note: {note}" in await site.run("status")
        assert "no copy of shop_a, shop_b, shop_c " in await site.run("node", "drain", "w1")
        await site.run("node", "update", "--availability", "active", "w1")

        await site.run("create", "namespace", "other")
        await site.run("user", "add", "ann", "--namespace", "other", "--role", "admin")
        await site.swarm.accept("ann", "")
        assert "shop" not in await site.run("status", user="ann")
        assert "shop" not in await site.run("node", "what-if", "w1", user="ann", exit_code=1)

    simulate(scenario)


@pytest.mark.parametrize(
    ("deploy", "is_per_node", "is_backed_up"),
    [({}, False, True), ({"mode": "global"}, False, False), ({}, True, False)],
)
def test_the_plan_promises_only_backups_that_work(simulate, deploy, is_per_node, is_backed_up):
    async def scenario(site):
        await site.add_repository()
        await site.label("w1", "w2")
        if is_per_node:
            await site.run("cluster", "update", "--per-node-volumes")
        services = {"reader": service("read:ro", deploy=deploy)}
        plan = await site.deploy(services, "plan", 2, read=BACKUP)
        await site.deploy(services, read=BACKUP)
        await asyncio.sleep(40)
        row = site.swarm.cluster.newest_view().volumes.resolve("shop_read")
        assert ("is backed up" in plan, bool(row.backup.snapshot_id)) == (is_backed_up,) * 2

    simulate(scenario)


def test_the_last_backup_counts_as_long_as_the_swarm_has_its_repository(simulate):
    async def scenario(site):
        await site.add_repository()
        await site.label("w1")
        await site.deploy({"db": service("db")}, db={"backup": {"schedule": "@yearly"}})
        await site.run("volume", "backup", "shop_db")
        password = ("--password-file", str(site.directory / "password"))
        output = await site.run("repository", "add", "new", f"{REMOTE}new", "--default", *password)
        assert "next backups of shop_db go to new" in output
        assert "restored" in await site.run("volume", "restore", "shop_db", "--into", "shop_copy")
        assert "has the last backup of shop_db" in await site.run("repository", "rm", "main")
        await site.add_repository(f"{REMOTE}empty")
        assert by_name(await site.what_if("w1"))["shop_db"]["copies"] == []

    simulate(scenario)


def test_a_constraint_that_excludes_the_standby_is_a_risk_and_keeps_the_newer_copy(simulate):
    async def scenario(site):
        await site.add_repository()
        await site.label("w1", "w2")
        policies = {"backup": {"schedule": "@yearly"}, **STANDBY}
        assert "no usable standby" not in await site.deploy({"db": service("db")}, db=policies)
        await site.run("volume", "backup", "shop_db")
        await asyncio.sleep(30)
        node = site.swarm.tasks[0].node
        rule = f"node.hostname == {node}"
        pinned = {"db": service("db", deploy={"placement": {"constraints": [rule]}})}
        assert "no usable standby" in await site.deploy(pinned, "plan", 2, db=policies)
        update = ("service", "update", "--accept=LessProtection", "--constraint", rule, "shop_db")
        assert "risk: volume shop_db gets no usable standby" in await site.run(*update)
        [data] = (await site.what_if(node))["data"]
        assert (data["recovery"], data["commands"]) == ("none", [])
        assert "volume failover --force shop_db" in data["remedy"]

    simulate(scenario)


def test_an_edit_of_a_claim_changes_only_what_was_edited(simulate):
    async def scenario(site):
        async def spec():
            [row] = json.loads(await site.run("volume", "ls", "--format", "json"))
            return row["volume"]["spec"]

        await site.add_repository()
        await site.label("w1", "w2")
        dump = {"backup": {"command": ["dump"], "service": "db", "keep": {"last": 3}}}
        await site.deploy({"db": service("db")}, db=dump | STANDBY)
        before = await spec()
        await site.run("kubectl", "-n", "shop", "label", "pvc", "db", "a=b")
        assert await spec() == {**before, "labels": {**before.get("labels", {}), "a": "b"}}
        patch = json.dumps({"metadata": {"annotations": {"swarmpy.io/backup": None}}})
        output = await site.run("kubectl", "-n", "shop", "patch", "pvc", "db", "-p", patch)
        assert "no longer backed up" in output
        assert (await spec()).keys() == {*before, "labels"} - {"backup"}

    simulate(scenario)


def test_a_backup_command_that_several_services_or_none_could_run_is_a_warning(simulate):
    async def scenario(site):
        await site.add_repository()
        services = {"db": service("db"), "web": service("db:ro")}
        assert "set backup.service" in await site.deploy(services, "plan", 2, db=DUMP)
        named = {"backup": {**DUMP["backup"], "service": "db"}}
        assert "backup.service" not in await site.deploy(services, "plan", 2, db=named)
        job = {"seed": service("db") | {"deploy": {"mode": "replicated-job"}}}
        assert "BackupServiceMissing" in await site.deploy(job, "plan", 2, db=DUMP)

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("role", "lost", "fits"), [("worker", "w1", 0), ("manager", "m1", 1)])
def test_a_role_constraint_counts_for_tasks_and_standbys(simulate, role, lost, fits):
    async def scenario(site):
        await site.label(lost)
        placement = {"constraints": ["node.labels.app == yes", f"node.role == {role}"]}
        services = {"web": service(), "db": service("db")}
        for one in services.values():
            one["deploy"]["placement"] = placement
        await site.deploy(services, db=STANDBY)
        await site.label(*{"m1", "m2", "w1"} - {lost})
        await asyncio.sleep(45)
        answer = await site.lose(lost)
        running = {one.service for one in site.swarm.tasks if one.node != lost}
        assert running == (set(services) if fits else set())
        unplaceable = {one["service"].removeprefix("shop_") for one in answer["unplaceable"]}
        assert unplaceable == services.keys() - running
        [data] = answer["data"]
        assert data["recovery"] == ("failover" if fits else "none")

    simulate(scenario, managers=3, workers=1)


@pytest.mark.sample(1)
@pytest.mark.parametrize("policy", [STANDBY, AUTOMATIC, BACKUP])
@pytest.mark.parametrize("wait_s", [5, 45])
def test_the_answer_holds_for_the_node_that_a_drain_has_moved_a_volume_to(simulate, policy, wait_s):
    async def scenario(site):
        await site.add_repository()
        await site.label("w1")
        await site.deploy({"db": service("db")}, db=policy)
        await site.label("w2", "m1")
        await asyncio.sleep(45)
        await site.run("node", "drain", "w1")
        async with asyncio.timeout(60):
            while (moved := site.swarm.tasks[-1]).node == "w1":
                await asyncio.sleep(1)
        await asyncio.sleep(wait_s)
        assert (await site.what_if("w1"))["data"] == []
        [data] = (await site.lose(moved.node))["data"]
        promised = next((one["taken_at_ms"] for one in data["copies"] if one["is_usable"]), None)
        assert promised or wait_s < 10, data
        assert promised is None or site.last_found_ms() == pytest.approx(promised, abs=1500), data

    simulate(scenario, managers=3, workers=2)


@pytest.mark.sample(1)
@pytest.mark.parametrize("policy", [STANDBY, AUTOMATIC])
@pytest.mark.parametrize("constraint", ["node.hostname == w1", "node.labels.none == yes"])
def test_a_source_dies_during_an_update_that_fits_on_no_other_node(simulate, policy, constraint):
    async def scenario(site):
        await site.label("w1")
        await site.deploy({"db": service("db")}, db=policy)
        await site.label("w2")
        await asyncio.sleep(45)
        flags = ("--detach", "--accept=LessProtection", "--constraint", constraint)
        await site.run("service", "update", *flags, "shop_db")
        [data] = (await site.what_if("w1"))["data"]
        [copy] = data["copies"]
        # An update that fits nowhere keeps the previous version, which fits on the standby.
        assert copy["is_usable"] == ("none" in constraint)
        await site.swarm.break_node("lose", "w1")
        await asyncio.sleep(90)
        if not copy["is_usable"]:
            # The updated task may have started on w1 just before its loss, but nowhere else.
            assert {task.node for task in site.swarm.tasks} == {"w1"}
            await site.run("service", "rollback", "--detach", "shop_db")
        if policy is STANDBY:
            await site.run("volume", "failover", "--force", "shop_db")
        await asyncio.sleep(20)
        assert site.last_found_ms() == pytest.approx(copy["taken_at_ms"], abs=1500)

    simulate(scenario, managers=3, workers=2)


@pytest.mark.parametrize("node", ["m1", "w1"])
def test_a_drain_warns_of_exactly_the_services_that_do_not_move(simulate, node):
    async def scenario(site):
        here = {"placement": {"constraints": [f"node.hostname == {node}"]}}
        services = {
            "web": service(),
            "db": service("db"),
            "pinned": service("pinned"),
            "tied": service("shared", deploy=here),
            "sharer": service("shared"),
        }
        await site.label(node)
        await site.deploy(services, db={}, shared={}, pinned={"scope": "pinned"})
        await site.label("w2")
        output = await site.run("node", "drain", "--force", node)
        assert "no other node can run shop_pinned, shop_sharer, shop_tied [" in output
        await asyncio.sleep(30)
        assert {one.service for one in site.swarm.tasks if one.node == "w2"} == {"web", "db"}

    simulate(scenario)


def test_only_a_task_whose_volume_stays_on_the_node_waits_for_its_data(simulate):
    async def scenario(site):
        await site.label("w1", "w2")
        on_w1 = {"placement": {"constraints": ["node.hostname == w1"]}}
        await site.deploy({"db": service("db", deploy=on_w1), "web": service(deploy=on_w1)}, db={})
        request = NodeWhatIfRequest(node="w1")
        answer = await site.swarm.cluster.client().NodeWhatIf(request, timeout=15)
        is_tied = {x.service: "cannot leave" in x.reason for x in answer.drain.unplaceable}
        assert is_tied == {"shop_db": True, "shop_web": False}

    simulate(scenario)
