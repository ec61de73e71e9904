"""A member's bind mounts on a real engine: seeding, the remedies, and symbolic links."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import local_swarm
from tests.e2e.team.test_member import Member

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

IGNORE = ("--accept", "FilesIgnored")
OWN = Path(PROJECTS_DIRECTORY, "team")
SERVICE = """
  {name}:
    image: swarmpy/hello:1
    entrypoint: [env]
    command: [sleep, 1d]
    stop_grace_period: 0s
    volumes: [{mounts}]
    deploy: {{update_config: {{monitor: 0s}}, rollback_config: {{monitor: 0s}}}}
"""


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as started:
        yield started
    shutil.rmtree(OWN, ignore_errors=True)


@pytest.fixture
def alice(swarm, tmp_path):
    member = Member(tmp_path)
    invitation = swarm.must("user", "add", "alice", "--role", "edit", "-n", "team", "--quiet")
    member.run("user", "accept", invitation.strip())
    return member


def deploy(member, *flags, top="", code=0, **mounts):
    services = "".join(SERVICE.format(name=name, mounts=text) for name, text in mounts.items())
    Path(member.file).write_text(f"services:{services}{top}")
    flags += ("--accept", "StartsEmpty")  # each test gives the stack other mounts
    result = member.run("stack", "deploy", *flags, "-c", member.file, "team", code=code)
    return result.stdout + result.stderr


def shell(member, script, service="team_web"):
    return member.run("service", "run", service, "--", "sh", "-c", script).stdout


def test_an_ordinary_file_deploys_and_is_seeded_once(alice):
    file = alice.home / "project/config/app.ini"
    file.parent.mkdir()
    file.write_text("a=1\n")
    file.chmod(0o640)
    os.chown(file, 1234, 1235)
    mounts = "'./config:/config', './data:/data', '/etc/localtime:/etc/localtime:ro'"
    assert "warning" not in deploy(alice, web=mounts)
    script = "stat -c '%u:%g %a' /config/app.ini; echo b=2 >>/config/app.ini"
    assert shell(alice, script) == "1234:1235 640\n"
    assert "warning" not in deploy(alice, web=mounts)
    alice.run("service", "update", "--env-add", "V=2", "team_web")
    file.write_text("a=3\n")
    assert "app.ini are not delivered" in deploy(alice, *IGNORE, web=f"{mounts}, './more:/more'")
    alice.run("stack", "rollback", "team")
    assert shell(alice, "cat /config/app.ini") == "a=1\nb=2\n"


def test_the_printed_steps_deliver_an_edit_of_a_generated_file(alice):
    project, mounts = alice.home / "project", "'./generated:/etc/app'"
    deploy(alice, web=mounts)
    shell(alice, "echo a=default >/etc/app/app.ini; chown 1234 /etc/app/app.ini")
    (project / "generated").mkdir()
    (project / "generated/app.ini").write_text("a=mine\n")
    [steps] = re.findall(r"run in the project: (.*?); to keep", deploy(alice, web=mounts, code=6))
    environment = alice.environment | {"PATH": f"{Path(SWARMPY).parent}:{os.environ['PATH']}"}
    for _ in range(2):  # the second time must not overwrite the saved version
        subprocess.run(["sh", "-ec", steps], cwd=project, env=environment, check=True, timeout=120)
    assert shell(alice, "cat /etc/app/app.ini; stat -c %u /etc/app/app.ini") == "a=mine\n1234\n"
    saved = [file.read_text() for file in sorted(project.glob("app.ini.*.old"))]
    assert saved == ["a=default\n", "a=mine\n"]
    assert "not delivered" not in deploy(alice, web=mounts)


def test_absent_sources_are_empty_until_they_are_added(alice):
    mounts = (
        "'./site.pem:/site.pem', './extra:/extra:ro', './inner.conf:/own/inner.conf:ro', "
        "{type: bind, source: ./own, target: /own}"
    )
    assert "no source exists for" in deploy(alice, "--accept", "SourceAbsent", web=mounts)
    script = "ls -A /site.pem/ /extra/ /own/ | xargs; touch /extra/x /own/x 2>&1; ls /own"
    empty, refused, written = shell(alice, f"{script}; true").splitlines()
    assert (empty, written) == ("/extra/: /own/: /site.pem/:", "x")
    assert "Read-only file system" in refused
    assert not any((OWN / name).exists() for name in ("site.pem", "extra", "inner.conf"))
    for name in ("site.pem", "inner.conf"):
        (alice.home / "project" / name).write_text(f"{name}\n")
    deploy(alice, web=mounts)
    assert shell(alice, "cat /site.pem /own/inner.conf") == "site.pem\ninner.conf\n"


def test_the_remedies_of_one_error_work(alice):
    (alice.home / "project/big").mkdir()
    (alice.home / "project/big/file").write_bytes(bytes(17 << 20))
    error = deploy(alice, web="'./big:/big', '/etc/localtime:/t', '/srv/x:/x'", code=2)
    assert "3 bind mounts cannot work" in error
    [upload] = re.findall(r"upload it to a volume: (.*); then", error)
    environment = alice.environment | {"PATH": f"{Path(SWARMPY).parent}:{os.environ['PATH']}"}
    subprocess.run(["sh", "-c", upload], env=environment, check=True, timeout=120)
    mounts = "'team_big:/big', '/etc/localtime:/t:ro', './x:/x'"
    deploy(alice, web=mounts, top="volumes: {team_big: {external: true}}")
    assert shell(alice, "wc -c </big/file").strip() == str(17 << 20)


def test_a_link_leads_no_mount_out_of_the_directory(swarm, alice, tmp_path):
    def wait_for_error(service, text):
        def errors():
            return [
                task["status"].get("error", "") for task in swarm.rows("service", "ps", service)
            ]

        until(lambda: any(text in one for one in errors()), 60, f"{service} fails with {text!r}")
        assert swarm.tasks(service) == []

    outside = tmp_path / "outside"
    outside.mkdir()
    deploy(alice, web="'./links:/links'")
    shell(alice, f"ln -s {outside} /links/out; mkdir /links/real")
    error = deploy(alice, web="'./links:/links'", link="'./links/out:/x'", code=1)
    assert "inside the writable mount" in error

    (alice.home / "project/links/out/seed").mkdir(parents=True)
    (alice.home / "project/links/out/seed/file").write_text("x")
    deploy(alice, *IGNORE, "--detach", "--remove-now", link="'./links/out:/x'")
    wait_for_error("team_link", "links/out is a symbolic link")
    deploy(alice, *IGNORE, "--detach", "--remove-now", seeded="'./links/out/seed:/x'")
    wait_for_error("team_seeded", "links/out is a symbolic link")
    assert list(outside.iterdir()) == []

    # Pod security does not see a service outside the stack, so only the node can refuse this.
    writer = ("--mount", f"type=bind,source={OWN}/links,target=/links", "--name", "writer")
    swarm.must("service", "create", *writer, "swarmpy/hello:1")
    deploy(alice, *IGNORE, "--detach", "--remove-now", inner="'./links/real:/x'")
    wait_for_error("team_inner", f"can write to {OWN}/links")
    swarm.must("service", "scale", "writer=0")
    until(lambda: swarm.tasks("team_inner"), 90, "team_inner runs")
