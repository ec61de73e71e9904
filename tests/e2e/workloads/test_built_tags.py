"""The tags that builds leave on the engine, which is also that of the only node."""

import pytest

from tests.e2e.local_swarm import docker, local_swarm

pytestmark = pytest.mark.engine

STACK = """
services:
  web: {{build: ., stop_grace_period: 0s, deploy: {{update_config: {{monitor: 1s}}}}}}
  {other}
"""


def test_only_old_tags_that_were_pushed_are_removed(tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM swarmpy/hello:1\nCOPY version /\n")
    file = tmp_path / "compose.yaml"

    def tags():
        return set(docker("images", "--format={{.Repository}}:{{.Tag}}", "tags-web*"))

    def build(version, *flags, other="", exit_code=0):
        (tmp_path / "version").write_text(version)
        file.write_text(STACK.format(other=other))
        result = swarm.run("stack", "deploy", "-c", str(file), "tags", *flags)
        assert result.returncode == exit_code, result.stderr
        [latest] = docker("images", "--quiet", "tags-web:latest")
        return f"tags-web:{latest}"

    with local_swarm(workers=0) as swarm:
        planned = build("planned", "--dry-run", exit_code=2)
        first, pinned, moved = (build(version, "--detach") for version in "123")
        similar = first.replace("web", "web-2")
        docker("tag", "swarmpy/hello:1", similar)
        docker("tag", "swarmpy/hello:1", moved)
        by_hand = f"pinned: {{image: '{pinned}', deploy: {{replicas: 0}}}}"
        fourth = build("4", "--detach", other=by_hand)
        in_use = build("in use", "--detach")
        [container] = docker("create", in_use)
        names = docker("inspect", "--format={{range .RepoTags}}{{println .}}{{end}}", in_use)
        docker("rmi", *(name for name in names if name.startswith("swarmpy.invalid/")))
        newest = [build(version, "--detach") for version in "567"]
        assert build("5") == newest[0]
        assert fourth not in tags()
        expected = {planned, moved, similar, in_use, *newest, "tags-web:latest"}
        if pinned not in swarm.must("image", "ls"):  # the classic store gives both the same name
            expected.add(pinned)
        assert tags() == expected

        swarm.must("stack", "rollback", "tags", "--to", "1")
        [task] = swarm.tasks("tags_web")
        assert docker("exec", task["status"]["container_id"], "cat", "/version") == ["1"]
    docker("rm", container)
    docker("rmi", *tags())
