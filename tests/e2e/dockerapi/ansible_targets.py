"""Runs the integration targets of Ansible's community.docker collection without ansible-test.

The targets are copied from the installed collection, and their set-up tasks are adapted. The module
calls and the assertions stay as they are, except those in `EXCEPTIONS`.
"""

import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

import yaml

from tests.e2e.dockerapi.real_swarm import DockerHttp
from tests.e2e.kubernetes.real_clients import tool

TARGETS = "ansible_collections/community/docker/tests/integration/targets"
IMAGES = ("swarmpy/ansible:1", "swarmpy/ansible:2")
HOST_SETUP = {"pip", "service"}
"""Modules with which the targets install packages and restart the host's engine."""
EXCEPTIONS = {
    "assert changed when create a new swarm cluster": (
        "swarms are created with swarmpy init, and join tokens are stored hashed"
    ),
}
"""Name of a task that is left out -> why it cannot pass against SwarmPy."""
ASSERTION = "assertion:"


def qualified(key: str) -> str:
    """Return the full name of a module of the collection, or any other key of a task as it is."""
    return f"community.docker.{key}" if key.startswith("docker_") else key


@dataclass(frozen=True)
class Target:
    """`name` is a target, or TARGET/FILE for one of the files in its tasks/tests."""

    name: str
    directory: Path
    pushed_image: str
    """An image in a local registry, for the tasks that resolve a tag to a digest."""
    manager: Path
    """The Docker socket of a manager."""
    engine: Path | None
    """The socket of an engine that is in no swarm, or None if `manager` is a real Docker Swarm.

    SwarmPy refuses /swarm/leave and /swarm/init. Where a target leaves or creates a swarm, the
    symlink in DOCKER_HOST is switched between the two sockets instead.
    """

    @property
    def link(self) -> Path:
        return self.directory / "docker.sock"

    def run(self, timeout_s: float) -> list[str]:
        """Return the output of each failure. All assertions are evaluated, also after a failure."""
        self.link.symlink_to(self.manager)
        log = self.directory / "ansible.log"
        with log.open("w") as stream:
            result = subprocess.run(
                [sys.executable, "-m", "ansible", "playbook", "-i", "localhost,", self._playbook()],
                env=self._environment(),
                stdin=subprocess.DEVNULL,
                stdout=stream,
                stderr=stream,
                timeout=timeout_s,
                check=False,
            )
        tasks = re.split(r"^TASK ", log.read_text(), flags=re.MULTILINE)
        failed = [task for task in tasks if re.search("^(fatal|failed):", task, re.MULTILINE)]
        if result.returncode:
            return [task for task in failed if "...ignoring" not in task] or tasks[-1:]
        assert any(ASSERTION in task and "\nok:" in task for task in tasks), tasks
        return [task for task in failed if ASSERTION in task.partition("\n")[0]]

    def _playbook(self) -> Path:
        target, _, part = self.name.partition("/")
        role = self.directory / "roles" / target
        shutil.copytree(Path(tool("SWARMPY_TEST_ANSIBLE")) / TARGETS / target, role)
        shutil.rmtree(role / "meta")  # its dependencies install Docker
        for path in list(role.glob("tasks/**/*.yml")):
            if part and path.parent.name == "tests" and path.stem != part:
                path.unlink()
            else:
                tasks = self._adapt(yaml.safe_load(path.read_text()))
                path.write_text(yaml.safe_dump(tasks, sort_keys=False))
        play = {
            "hosts": "localhost",
            "connection": "local",
            "gather_facts": False,
            "roles": [target],
            "vars": {
                "ansible_python_interpreter": sys.executable,
                "ansible_default_ipv4": {"address": "127.0.0.1"},
                "remote_tmp_dir": str(self.directory),
                "docker_py_version": version("docker"),
                "docker_api_version": DockerHttp(self.manager).get("/version")["ApiVersion"],
                "docker_test_image_alpine": IMAGES[0],
                "docker_test_image_busybox": IMAGES[0],
                "docker_test_image_alpine_different": IMAGES[1],
            },
        }
        playbook = self.directory / "playbook.yml"
        playbook.write_text(yaml.safe_dump([play]))
        return playbook

    def _adapt(self, tasks: list[dict]) -> list[dict]:
        adapted = []
        for task in tasks:
            if HOST_SETUP & task.keys() or (self.engine and task.get("name") in EXCEPTIONS):
                continue
            changes = {key: self._adapt(task[key]) for key in ("block", "always") if key in task}
            if "assert" in task:
                changes = {"name": f"{ASSERTION} {task.get('name', '')}", "ignore_errors": True}
            elif task.get("name", "").startswith("resolve_image"):
                changes = {"vars": {"docker_test_image_alpine": self.pushed_image}}
            if self.engine and "docker_swarm" in task:
                is_member = task["docker_swarm"]["state"] == "present"
                socket = self.manager if is_member else self.engine
                adapted.append({"command": {"argv": ["ln", "-sfn", str(socket), str(self.link)]}})
            else:
                adapted.append({qualified(key): item for key, item in (task | changes).items()})
        return adapted

    def _environment(self) -> dict[str, str]:
        prefix = Path(tool("SWARMPY_TEST_ANSIBLE"))
        return {
            "PATH": f"{Path(tool('SWARMPY_TEST_DOCKER_CLI')).parent}:{os.environ['PATH']}",
            "HOME": str(self.directory),
            "LC_ALL": "C.UTF-8",
            "PYTHONPATH": str(prefix / "lib"),
            "DOCKER_HOST": f"unix://{self.link}",
            "ANSIBLE_COLLECTIONS_PATH": str(prefix),
            "ANSIBLE_REMOTE_TMP": str(self.directory / "tmp"),
            # Mitogen runs the modules in one interpreter, which saves a Python start for each task.
            "ANSIBLE_STRATEGY": "mitogen_linear",
            "ANSIBLE_STRATEGY_PLUGINS": str(prefix / "lib/ansible_mitogen/plugins/strategy"),
        }
