"""A person finds the largest volume, and gets a deleted file back, with an engine and restic."""

import shutil

import pytest

from tests.e2e.local_swarm import local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(300)]

SHOP = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services:
  app:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    volumes: ["data:/data", "/anonymous", "./uploads:/uploads", "./app.db:/app.db"]
volumes: {data: {}}
"""
FILL = """
mkdir /data/docs && echo kept >'/data/docs/a b' && ln -s /etc /data/docs/link
head -c 3000000 /dev/urandom >/data/large && ln /data/large /data/same
head -c 2000000 /dev/urandom >/anonymous/file
head -c 1000000 /dev/urandom >/uploads/file
echo rows >/app.db
"""


def test_sizes_and_the_files_of_backups(tmp_path):
    if not shutil.which("restic"):
        pytest.skip("restic is not installed")
    (project := tmp_path / "shop").mkdir()
    (project / "compose.yaml").write_text(SHOP)
    (project / "app.db").write_text("empty\n")
    (tmp_path / "password").write_text("hush now")
    with local_swarm(workers=0) as swarm:
        password = f"--password-file={tmp_path}/password"
        swarm.must("repository", "add", "main", f"{tmp_path}/repository", password)
        swarm.must("stack", "deploy", "-c", f"{project}/compose.yaml", "shop")
        swarm.must("service", "exec", "shop_app", "--", "sh", "-ec", FILL)
        swarm.must("stack", "backup", "shop")

        listed = swarm.rows("volume", "ls", "--size")
        megabytes = [int(one["sizes"][0]["size_bytes"]) // 10**6 for one in listed]
        assert megabytes == [3, 2, 1, 0]
        data, _, uploads, database = (one["volume"]["spec"]["name"] for one in listed)

        swarm.must("service", "exec", "shop_app", "--", "rm", "-r", "/data/docs")
        assert swarm.must("volume", "files", data, "-q").split() == ["docs", "large", "same"]
        result = swarm.swarmpy(1, "volume", "files", data, "docs", "--output", str(tmp_path))
        assert [file.read_text() for file in (tmp_path / "docs").iterdir()] == ["kept\n"]
        assert "docs/link" in result.stderr
        assert swarm.must("service", "exec", "shop_app", "--", "ls", "/data").split() == [
            "large",
            "same",
        ]
        assert "file" in swarm.must("volume", "files", uploads, "-q").split()
        assert swarm.must("volume", "files", database, "--output", "-") == "rows\n"
        assert f"volume/{data}" in swarm.must("audit", "--verb", "download")
