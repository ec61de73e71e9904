"""What becomes of each commit of a repository that a stack follows."""

import asyncio
import json

import pytest

from swarmpy.core.findings.catalogue.git import DELETED_TAG
from swarmpy.errors import ImageMissing
from swarmpy.interfaces.registry import RegistryImage
from tests.gitops.team import FOLLOW, URL, simulated

pytestmark = pytest.mark.slow

WEB = "services: {web: {image: 'web:%s', deploy: {replicas: 2}}}"
DB = "services: {db: {image: db, volumes: ['%s:/data']}}\nvolumes: {old: {}, new: {}}"


@simulated()
async def test_a_commit_is_deployed_and_one_without_changes_restarts_nothing(team):
    first = team.push("Add web", WEB % 1)
    assert f"commit {first} (Add web): succeeded" in await team.run(FOLLOW)
    second = team.push("Release 2", WEB % 2)
    await team.sleep(60)
    assert team.images() == ["web:2"]
    tasks, index = team.tasks(), team.cluster.leader().daemon.store.index
    await team.sleep(60)
    assert (team.git.fetches, team.cluster.leader().daemon.store.index) == (2, index)
    team.push("Edit the README", README_md="text")
    await team.sleep(30)
    assert team.tasks() == tasks
    assert await team.states() == ["succeeded"] * 3
    history = await team.json("stack history shop")
    assert [row["reason"] for row in history] == [
        f"commit {first} (Add web)",
        f"commit {second} (Release 2)",
    ]
    assert "Edit the README" in await team.run("stack history shop")


@simulated()
async def test_a_bad_commit_is_one_problem_and_one_message_and_is_not_tried_again(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    messages = await team.inbox()
    for text, state in (("services: {web: {imag: x}}", "rejected"), (WEB % "crash", "failed")):
        messages.clear()
        bad, fetches = team.push("Break it", text), team.git.fetches
        await team.sleep(600)
        [problem] = await team.problems()
        assert f"commit {bad} (Break it)" in problem["cause"]
        assert [bad in one.body for one in messages] == [True]
        assert (team.images(), team.git.fetches) == (["web:1"], fetches + 1)
        assert (await team.states())[-1] == state
        await team.run("stack follow shop --now", 2 if state == "rejected" else 4)
        team.push("Revert", WEB % 1)
        await team.sleep(200)
        assert (await team.problems(), (await team.states())[-1]) == ([], "succeeded")


@simulated()
async def test_nothing_is_stored_if_the_repository_or_its_commit_is_unusable(team):
    assert "cannot read" in await team.run(FOLLOW, 1)
    team.push("Build", "services: {web: {build: .}}")
    assert "Dockerfile is not in the commit" in await team.run(FOLLOW, 2)
    assert "compose.yml: the commit has no such file" in await team.run(
        f"{FOLLOW} --path compose.yml", 2
    )
    assert not [*team.view.stacks, *team.view.git_sources]


@simulated()
async def test_an_invalid_commit_refuses_new_variables_but_not_a_new_token(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    team.push("Break it", "services: [")
    (file := team.directory / "file").write_text("A=b")
    await team.run(f"stack follow shop --env-file {file}", 2)
    assert "settings were stored" in await team.run(f"stack follow shop --token-file {file}", 2)
    [source] = team.view.git_sources
    assert (source.secrets.token, source.secrets.variables) == ("A=b", "")


@simulated()
async def test_a_risk_to_data_holds_a_commit_until_it_is_approved(team):
    team.push("Add db", DB % "old")
    await team.run(FOLLOW)
    held, tasks = team.push("Rename the volume", DB % "new"), team.tasks()
    await team.sleep(40)
    [problem] = await team.problems()
    assert (problem["reason"], team.tasks()) == ("CommitHeld", tasks)
    assert "shop_old" in problem["cause"]
    assert "~ service shop_db" in problem["cause"]
    assert problem["remedy"].endswith(f"swarmpy stack follow shop --approve {held}")
    later = team.push("Edit the README", README_md="text")
    await team.run(f"stack follow shop --approve {held}", 6)
    await team.run(f"stack follow shop --approve {later}", 6)  # nobody has seen its plan
    await team.run("stack follow shop --now", 6)
    assert team.tasks() == tasks
    await team.run(f"stack follow shop --approve {later}")
    assert await team.states() == ["succeeded", "superseded", "succeeded"]
    team.push("Rename it back", DB % "old")
    await team.sleep(40)
    assert (await team.states())[-1] == "held"


@simulated()
async def test_the_stacks_fail_on_holds_a_commit_and_a_revision_has_its_origin(team):
    team.push("Add web", "services: {web: {image: 'web:1'}}\nx-swarmpy: {fail_on: warning}")
    await team.run(FOLLOW)
    text = "services: {web: {image: 'web:2', mac_address: '02:00:00:00:00:01'}}"
    held = team.push("Add a key without effect", text)
    await team.run("stack follow shop --now", 6)
    assert await team.states() == ["succeeded", "held"]
    await team.run(f"stack follow shop --approve {held}")
    origin = (await team.json("stack history shop"))[-1]["origin"]
    assert origin["commit"].startswith(held)
    assert (origin["path"], origin["compose_files"]) == ("", ["compose.yaml"])


@simulated()
async def test_a_new_service_with_a_new_volume_is_not_held(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    team.push("Add a database", DB % "old")
    await team.sleep(60)
    assert await team.states() == ["succeeded", "succeeded"]


@simulated()
async def test_a_risk_that_the_poll_finds_holds_a_commit(team):
    team.push("Release 2", WEB % 2)
    await team.run(FOLLOW)
    head = team.git.head

    async def after_a_deleted_tag(*arguments):
        commit = await head(*arguments)
        commit.holds.append(DELETED_TAG("v2"))
        return commit

    team.git.head = after_a_deleted_tag
    older = team.push("Release 1", WEB % 1)
    await team.sleep(40)
    [problem] = await team.problems()
    assert ("tag v2 was deleted" in problem["cause"], team.images()) == (True, ["web:2"])
    await team.run(f"stack follow shop --approve {older}")
    assert team.images() == ["web:1"]


@simulated()
async def test_unset_variables_and_empty_secrets_hold_a_commit_but_only_once(team):
    text = "services: {web: {image: web, secrets: [s], environment: [%s]}}\nsecrets: {s: {file: s}}"
    team.push("Add web", text % "'A=$A'", s="content")
    assert "variable A is not set" in await team.run(FOLLOW)
    team.push("Move a line", "\n" + text % "'A=$A', C=c")
    await team.sleep(60)
    assert await team.states() == ["succeeded"] * 2
    for names in ("'B=$B'", "B"):
        team.push("Use B", text % names)
        assert "variable B is not set" in await team.run("stack follow shop --now", 6)
    (team.directory / "env").write_text("B=stored")
    await team.run(f"stack follow shop --env-file {team.directory}/env")
    assert team.tasks()[0].spec.containers[0].environment["B"] == "stored"
    team.push("Empty the secret", s="\n")
    assert "secret shop_s is empty" in await team.run("stack follow shop --now", 6)
    await team.run(f"stack follow shop --file s={team.directory}/env")
    assert max(team.view.secrets, key=lambda row: row.version).spec.data == b"B=stored"


@simulated()
async def test_a_manual_change_holds_until_the_next_commit(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    second = team.push("Release 2", WEB % 2)
    await team.run("stack follow shop --now")
    assert "follows Git" in await team.run("stack ls")
    assert "only until the next commit" in await team.run("stack rollback shop")
    await team.sleep(300)
    assert "differs from Git" in await team.run("stack follow shop --now")
    await team.run("stack follow shop --every 30s")
    await team.run("stack follow shop --pause")
    assert "add --resume" in await team.run("stack follow shop --profile other", 1)
    await team.run("stack follow shop --resume")
    assert team.images() == ["web:1"]
    assert "differs from Git" in await team.run("stack ls")
    await team.run(f"stack follow shop --approve {second}")
    assert (team.images(), "differs" in await team.run("stack ls")) == (["web:2"], False)
    assert "the scale of shop_web holds only" in await team.run("service scale shop_web=3")
    assert "differs from Git" in await team.run("stack ls")
    await team.run("stack stop shop")
    team.push("Release 3", WEB % 3)
    await team.sleep(60)
    assert team.tasks() == []
    team.push("Rename", WEB.replace("{web", "{site") % 3)
    output = await team.run("stack follow shop --now")
    assert "swarmpy stack start shop" in output
    assert any("shop_site" in x and "[StackStaysStopped]" in x for x in output.splitlines())
    await team.run("stack start shop")
    await team.sleep(30)
    assert (team.images(), len(team.tasks())) == (["web:3"], 2)


@simulated()
async def test_a_commit_that_needs_a_stopped_service_is_a_problem(team):
    text = """
    services:
      migrate: {image: 'migrate:%s', restart: 'no', labels: {fake.exit_after_s: '1'}}
      web: {image: 'web:%s', depends_on: {migrate: {condition: service_completed_successfully}}}
    """
    team.push("Add", text % (1, 1))
    await team.run(FOLLOW)
    await team.run("stack stop shop migrate")
    team.push("Release 2", text % (2, 2))
    await team.sleep(80)
    [problem] = await team.problems()
    assert (problem["reason"], "shop_migrate is stopped" in problem["cause"]) == (
        "UpdateBlocked",
        True,
    )
    await team.run("stack start shop")
    await team.sleep(60)
    assert (await team.states(), await team.problems()) == (["succeeded"] * 2, [])


@simulated()
async def test_a_stack_stops_and_starts_after_its_migration_was_rolled_back(team):
    text = """
    services:
      migrate:
        {image: migrate, restart: 'no', labels: {fake.exit_after_s: '1', fake.exit_code: '%s'}}
      web: {image: 'web:%s', depends_on: {migrate: {condition: service_completed_successfully}}}
    """
    team.push("Add", text % (0, 1))
    await team.run(FOLLOW)
    team.push("Release 2", text % (1, 2))
    await team.run("stack follow shop --now", 4)
    await team.run("stack stop shop")
    await team.run("stack start shop")
    assert "web:1" in team.images()


@simulated()
async def test_pause_stop_and_rm_also_end_a_commit_that_is_being_loaded(team):
    checkout = team.git.checkout

    class Slow:
        def __init__(self, *arguments):
            self.inner = checkout(*arguments)

        async def __aenter__(self):
            await asyncio.sleep(30)
            return await self.inner.__aenter__()

        async def __aexit__(self, *error):
            await self.inner.__aexit__(*error)

    team.git.checkout = Slow
    for command in ("stack follow shop --pause", "stack follow shop --stop", "stack rm shop"):
        team.push("Release 1", WEB % 1)
        await team.run(f"{FOLLOW} --resume" if team.view.git_sources else FOLLOW)
        team.push("Release 2", WEB % 2)
        now = asyncio.create_task(team.run("stack follow shop --now", 6))
        await team.sleep(1)
        await team.run(command)
        await now
        await team.sleep(120)
        assert team.images() == ([] if " rm " in command else ["web:1"])
    assert not [*team.view.stacks, *team.view.git_sources]


@pytest.mark.long
@simulated(managers=3)
async def test_polling_survives_a_new_leader_and_only_a_lasting_failure_is_reported(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    leader = team.cluster.leader().name
    await team.cluster.crash(leader)
    team.push("Release 2", WEB % 2)
    await team.sleep(30)
    team.cluster.restart(leader)
    await team.sleep(120)
    assert (team.images(), await team.states()) == (["web:2"], ["succeeded"] * 2)
    messages = await team.inbox()
    for outage_s, expected in ((120, []), (600, [True])):
        head = team.git.heads.pop(URL)
        await team.sleep(outage_s)
        assert ["GitPollFailing" in one.title for one in messages] == expected
        team.git.heads[URL] = head
        await team.sleep(30)
        assert await team.problems() == []


@simulated(workers=1)
async def test_project_files_travel_and_data_stays_on_its_node(team):
    compose = """
    services:
      web: {image: web, volumes: ['./site.conf:/site.conf:ro', '../shared:/shared:ro']}
      db: {image: db, volumes: ['./data:/data', '${PWD}/../logs:/logs']}
    """
    team.push("Add", deploy__compose_yaml=compose, deploy__site_conf="1", shared__a_txt="1")
    await team.run(f"{FOLLOW} --path deploy/compose.yaml")

    def task(name):
        return next(one for one in team.tasks() if one.service_name == f"shop_{name}")

    db = task("db")
    assert [one.source for one in db.spec.containers[0].mounts] == [
        "/var/lib/swarmpy-projects/shop/data",
        "/var/lib/swarmpy-projects/shop/.repository/logs",
    ]
    for change in ({"deploy__site_conf": "2"}, {"shared__a_txt": "2"}):
        web = task("web")
        team.push("Edit a file", **change)
        await team.sleep(60)
        assert (task("db").id, task("web").id != web.id) == (db.id, True)
        assert not task("web").spec.containers[0].mounts
    assert await team.states() == ["succeeded"] * 3


@pytest.mark.long
@simulated()
async def test_a_commit_waits_for_its_image(team):
    pushed = set()

    class Registry:
        async def is_local_only(self, _image, _credential):
            return False

        async def look_up(self, image, _credential):
            if image not in pushed:
                raise ImageMissing("manifest unknown")
            return RegistryImage("sha256:" + "1" * 64)

    object.__setattr__(team.cluster.leader().daemon.manager._ctx, "images", Registry())
    pushed.add("web:" + team.push("Add web", WEB % "${GIT_COMMIT_SHORT}"))
    await team.run(FOLLOW)
    commit, tasks = team.push("Change the code", app_py=""), team.tasks()
    await team.sleep(25 * 60)
    assert ((await team.states())[-1], await team.problems()) == ("waiting", [])
    await team.sleep(10 * 60)
    assert [one["reason"] for one in await team.problems()] == ["CommitWaiting"]
    assert team.tasks() == tasks
    pushed.add(f"web:{commit}")
    await team.sleep(60)
    assert (team.images(), await team.states()) == ([f"web:{commit}"], ["succeeded"] * 2)
    commit = team.push("Use an unset variable", WEB % "${GIT_COMMIT_SHORT}$UNSET")
    await team.run("stack follow shop --now", 6)
    assert "is waiting" in await team.run(f"stack follow shop --approve {commit} --detach")
    await team.sleep(60)
    pushed.add(f"web:{commit}")
    await team.sleep(60)
    assert (team.images(), await team.states()) == ([f"web:{commit}"], ["succeeded"] * 3)


@simulated()
async def test_a_commit_has_the_current_rights_of_its_owner(team):
    team.push("Add web", WEB % "${TAG:-1}")
    (team.directory / "env").write_text("TAG=private")
    await team.run(f"{FOLLOW} --env-file {team.directory}/env")
    await team.invite("alice")
    await team.run(FOLLOW.replace("shop", "blog", 1), 1, "alice")
    await team.run("stack follow shop --env-rm TAG")
    await team.run(f"{FOLLOW} --take-over", 0, "alice")
    assert team.images() == ["web:1"]
    escape = team.push("Escape", "services: {web: {image: web, privileged: true}}")
    await team.sleep(30)
    [problem] = await team.problems("alice")
    assert (problem["reason"], "PodSecurity" in problem["cause"]) == ("CommitRejected", True)
    await team.run(f"stack follow shop --approve {escape}", 1)  # an approval lends no rights
    team.push("Release 2", WEB % 2)
    await team.sleep(60)
    assert (await team.json("stack history shop"))[-1]["deployed_by"].endswith("alice")
    await team.run("user rm -n shop alice")
    team.push("Release 3", WEB % 3)
    await team.sleep(240)
    [problem] = await team.problems()
    assert ("may no longer deploy" in problem["cause"], team.images()) == (True, ["web:2"])
    await team.run(problem["remedy"].partition("swarmpy ")[2])
    assert team.images() == ["web:3"]


def deployment(name, image, claim=""):
    volumes = f", volumes: [{{name: d, persistentVolumeClaim: {{claimName: {claim}}}}}]"
    mounts = ", volumeMounts: [{name: d, mountPath: /data}]"
    return f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: {name}}}
spec:
  selector: {{matchLabels: {{app: {name}}}}}
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{containers: [{{name: c, image: '{image}'{claim and mounts}}}]{claim and volumes}}}
"""


CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


@simulated()
async def test_manifests_are_applied_and_pruned_after_a_success_but_claims_stay(team):
    def objects():
        return sorted(
            row.name for row in team.view.kubernetes_objects if row.namespace and not row.tombstone
        )

    team.push(
        "Add",
        k8s__web_yaml=deployment("web", "web:1"),
        k8s__db__db_yaml=deployment("db", "db:1", "data"),
        k8s__db__claim_yaml=CLAIM,
    )
    await team.run(f"{FOLLOW} --path k8s")
    assert team.images() == ["db:1", "web:1"]
    team.push("Rename and break", k8s__web_yaml=deployment("site", "web:crash"))
    await team.sleep(200)
    assert (await team.states(), objects()) == (
        ["succeeded", "failed"],
        ["data", "db", "site", "web"],
    )
    team.push("Correct it", k8s__web_yaml=deployment("site", "web:3"))
    await team.sleep(100)
    assert ((await team.states())[-1], objects()) == ("succeeded", ["data", "db", "site"])
    dropped = team.push("Remove db", k8s__db__db_yaml=None, k8s__db__claim_yaml=None)
    assert "deployment.apps/db is deleted at once" in await team.run("stack follow shop --now", 6)
    await team.run(f"stack follow shop --approve {dropped}")
    await team.sleep(60)
    assert objects() == ["data", "site"]
    team.push("Reach out", k8s__other_yaml=CLAIM.replace("data}", "x, namespace: blog}"))
    assert "namespace: is 'blog'" in await team.run("stack follow shop --now", 2)
    await team.invite("alice")
    team.push("Release 4", k8s__other_yaml=None, k8s__web_yaml=deployment("site", "web:4"))
    await team.run(f"{FOLLOW} --take-over", 0, "alice")
    await team.run("kubectl rollout restart -n shop deployment/site")
    assert "differs from Git" in await team.run("stack ls")


@simulated()
async def test_manifests_are_held_for_other_data_and_unset_variables(team):
    config = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: cfg}\ndata:\n  A: ${%s}\n"

    def db(claim):
        text = deployment("db", "db:1", claim).replace("name: c,", "name: c, envFrom: [%s],")
        return text % "{configMapRef: {name: cfg}}" + "  replicas: ${N}\n"

    def stored(kind):
        rows = team.view.kubernetes_objects
        return [json.loads(row.json) for row in rows if row.kind == kind and not row.tombstone]

    (env := team.directory / "env").write_text("A='a: b #c'\nN=1")
    team.push("Add", db_yaml=db("data"), claim_yaml=CLAIM, config_yaml=config % "A")
    await team.run(f"{FOLLOW} --path . --env-file {env}")
    assert stored("ConfigMap")[0]["data"] == {"A": "a: b #c"}
    assert "follows Git" in await team.run("stack ls")
    team.push("Mistype", config_yaml=config % "B")
    assert "variable B is not set" in await team.run("stack follow shop --now", 6)
    team.push(
        "Rename",
        db_yaml=db("new"),
        claim_yaml=CLAIM.replace("data}", "new}"),
        config_yaml=config % "A",
    )
    assert "no longer writes to shop_data" in await team.run("stack follow shop --now", 6)
    team.push("Drop what is in use", db_yaml=db("data"), claim_yaml=CLAIM, config_yaml=None)
    await team.sleep(100)
    assert ((await team.states())[-1], len(stored("ConfigMap"))) == ("succeeded", 1)
    team.push("Stop using it", db_yaml=deployment("db", "db:1", "data"))
    await team.sleep(100)
    assert stored("ConfigMap") == []
    await team.run("kubectl scale -n shop deployment/db --replicas 0")
    assert "differs from Git" in await team.run("stack ls")


@simulated()
async def test_a_failed_commit_ends_with_what_serves(team):
    team.push("Add web", WEB % 1)
    await team.run(FOLLOW)
    bad = team.push("Break it", WEB % "crash")
    await team.run("stack follow shop --now --detach")
    for flags, serving in (
        ("--now", "previous version of shop_web"),
        (f"--approve {bad}", "shop_web   previous (revision 1)"),
    ):
        assert serving in await team.run(f"stack follow shop {flags}", 4)
        assert team.images() == ["web:1"]


@simulated()
async def test_an_export_keeps_an_explicit_pause(team):
    pause = "deploy: {update_config: {failure_action: pause}}"
    team.push("Add web", f"services: {{web: {{image: 'web:1', {pause}}}, db: {{image: db}}}}")
    await team.run(FOLLOW)
    assert (await team.run("stack export shop")).count("failure_action: pause") == 1


@simulated()
async def test_fail_on_holds_a_commit_from_another_project_or_with_other_files(team):
    key = "x-swarmpy: {fail_on: [ProjectChanged, FilesChanged]}"
    team.push("Add web", WEB % 1, live_yaml=key, wiki__compose_yaml=WEB % 2)
    await team.run(f"{FOLLOW} --path compose.yaml --path live.yaml")
    assert "[FilesChanged]" in await team.run("stack follow shop --path compose.yaml", 6)
    assert "[ProjectChanged]" in await team.run("stack follow shop --path wiki/compose.yaml", 6)
    other = "https://git.example/blog.git"
    held = team.git.push(other, "Add the blog", {"compose.yaml": WEB % 3})[:7]
    assert "[ProjectChanged]" in await team.run(f"stack follow shop {other} --path compose.yaml", 6)
    assert team.images() == ["web:1"]
    await team.run(f"stack follow shop --approve {held}")
    team.git.push(other, "Update the blog", {"compose.yaml": WEB % 4})
    await team.run("stack follow shop --now")
    assert team.images() == ["web:4"]
