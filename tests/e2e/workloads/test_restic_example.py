"""The restic commands of the backup guide, with the real restic and a local repository."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from tests.e2e.cluster import EXAMPLES, until
from tests.e2e.local_swarm import local_swarm
from tests.e2e.program_image import build_image

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(600)]

TIMEOUT_S = 180


def test_a_scheduled_restic_backup_restores_the_volume(tmp_path):
    repository = tmp_path / "repository"
    repository.mkdir()
    environment = {
        "RESTIC_REPOSITORY": str(repository),
        "RESTIC_PASSWORD": "test",
        "RESTIC_CACHE_DIR": str(tmp_path / "cache"),
        "RESTIC_IMAGE": "test/restic:1",
        "S3_CREDENTIALS": "unused",
        "BACKUP_SCHEDULE": "* * * * *",
    }
    (tmp_path / "local.yaml").write_text(
        f"services: {{backup: {{volumes: ['{repository}:{repository}'], tmpfs: [/tmp]}}}}"
    )

    def restic(*argv):
        options = {"env": {**os.environ, **environment}, "capture_output": True}
        return subprocess.run(["restic", *argv], check=True, **options).stdout

    with local_swarm(workers=1) as swarm:
        build_image("restic", shutil.which("restic"), tmp_path)

        def in_store(line):
            until(lambda: swarm.run("task", "exec", "shop_store.1", "true").returncode == 0,
                  TIMEOUT_S, "the store runs")  # fmt: skip
            return swarm.must("task", "exec", "shop_store.1", "sh", "-c", line)

        def restore(archive):
            (tmp_path / "dump.tar").write_bytes(archive)
            in_store("rm -r /data/orders && echo >/data/later")
            swarm.must("volume", "restore", "--force", "shop_data", str(tmp_path / "dump.tar"))
            found = in_store("cd /data; stat -c %u orders/1; cat orders/1; test ! -e later")
            assert found.split() == ["1234", "paid"]

        files = ("-c", str(EXAMPLES / "restic/stack.yaml"), "-c", str(tmp_path / "local.yaml"))
        result = swarm.run("stack", "deploy", *files, "shop", environment=environment)
        assert result.returncode == 0, result.stdout + result.stderr
        in_store("mkdir /data/orders && echo paid >/data/orders/1 && chown 1234 /data/orders/1")

        def has_snapshot():
            is_idle = not any(repository.glob("locks/*"))
            taken = is_idle and any(repository.glob("snapshots/*"))
            return taken and b"/orders/1" in restic("ls", "--no-lock", "latest")

        until(has_snapshot, TIMEOUT_S, "the cron job has saved the file")
        swarm.must("cronjob", "suspend", "shop_backup")
        until(
            lambda: [row["tasks"] for row in swarm.rows("volume", "ls")] == [["shop_store.1"]],
            TIMEOUT_S,
            "the job has ended",
        )
        restore(restic("dump", "--host", "shop", "latest", "/"))

        swarm.must("volume", "backup", "shop_data", str(tmp_path / "shop_data.tar"))
        restic("backup", str(tmp_path / "shop_data.tar"))
        restore(restic("dump", "latest", str(tmp_path / "shop_data.tar")))
