"""`stack restore` with the Docker Engine and restic, on two hosts with separate disks."""

import json
import re

import pytest

from tests.e2e.data.site import Site, at, service

pytestmark = [pytest.mark.engine, pytest.mark.timeout(900)]


def test_an_upgrade_is_undone_with_its_data_and_copied_to_another_stack(make_hosts, tmp_path):
    repository = tmp_path / "repository"
    for directory in (repository, tmp_path / "workstation"):
        directory.mkdir()
    (tmp_path / "password").write_text("correct horse battery staple")
    manager, worker = hosts = make_hosts(2)
    site = Site(hosts, tmp_path / "workstation")
    site.start("worker")
    password = ("--password-file", str(tmp_path / "password"))
    site.swarmpy("repository", "add", "main", str(repository), *password)

    def release(stack, version, **settings):
        common = {"environment": {"VERSION": version}, "secrets": ["key"]}
        content = {
            "x-swarmpy": settings,
            "services": {
                "db": service("", "rows:/rows", "/anonymous", on=at(manager), **common),
                "app": service("", "./media:/media", on=at(worker), depends_on=["db"], **common),
            },
            "volumes": {"rows": {}},
            "secrets": {"key": {"file": "key"}},
        }
        (site.project(stack) / "key").write_text(f"{version}\n")
        (site.project(stack) / "compose.yaml").write_text(json.dumps(content))
        site.deploy(stack)
        site.shell(f"{stack}_db", f"touch /rows/{version} /anonymous/{version}")
        site.shell(f"{stack}_app", f"touch /media/{version}")
        site.anonymous_volumes(f"{stack}_db")

    def check(stack, version, files):
        code = "echo $VERSION; cat /run/secrets/key"
        in_db = site.shell(f"{stack}_db", f"{code}; ls /rows; ls /anonymous")
        assert in_db == [version, version, *files, *files]
        assert site.shell(f"{stack}_app", f"{code}; ls /media") == [version, version, *files]

    def undo(output):
        command = re.search("to undo it.*: swarmpy (.*)", output)[1].split()
        assert "will be lost" in site.swarmpy(*command, code=1)
        site.swarmpy(*command, "--force")

    release("shop", "v1", backup={"schedule": "@yearly"})
    site.swarmpy("stack", "backup", "shop")
    release("shop", "v2", backup={"schedule": "@yearly"})

    plan = site.swarmpy("stack", "restore", "shop", code=1)
    assert re.search("(?s)will be lost.*revision 1.*revert.*shop_key.*--force", plan)
    check("shop", "v2", ["v1", "v2"])
    output = site.swarmpy("stack", "restore", "shop", "--force")
    check("shop", "v1", ["v1"])
    undo(output)
    check("shop", "v2", ["v1", "v2"])

    release("staging", "test")
    output = site.swarmpy("stack", "restore", "staging", "--from", "shop", "--force")
    assert "passwords" in output
    check("staging", "test", ["v1"])
    undo(output)
    check("staging", "test", ["test"])
    site.swarmpy("status")
