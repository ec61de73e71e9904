"""The application on test hosts, under Docker Compose or SwarmPy, with the same operations."""

import itertools
import json
import os
import shutil
import signal
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from pathlib import Path

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from swarmpy.errors import TimedOut
from tests.e2e import command_line
from tests.e2e.cluster import Cluster, until
from tests.e2e.command_line import CommandResult
from tests.e2e.hosts import FABRIC_FILE, Host, run
from tests.e2e.kubernetes.real_clients import tool
from tests.journeys import small_disk
from tests.journeys.client import Client
from tests.journeys.images import copy_engine_data
from tests.journeys.judge import Command, Plan, Record, Status, check_status
from tests.journeys.registry import Registry
from tests.support.buildx import buildx_config

PROJECT = Path(__file__).parent / "project"
STACK = "shop"
PUBLISHED_PORT = 8080
INGRESS_PORT = 80
WAIT_S = 240
STATUS_S = 60
LOG_LINES = 120

Images = Path | Registry
"""An engine's data directory that each host starts with, or a registry that it pulls from."""


def deploy_successfully(site: Site) -> None:
    site.deploy()
    assert site.record.commands.pop().exit_code == 0, "the first deployment failed"


class Site(ABC):
    """The application starts on `host`. Operations that only SwarmPy has do nothing here."""

    def __init__(
        self, hosts: Sequence[Host], directory: Path, client: Client, project: Path = PROJECT
    ) -> None:
        self.hosts, self.directory, self.client = hosts, directory, client
        self.host, *self.other_hosts = hosts
        self.project = Path(shutil.copytree(project, directory / STACK))
        self.advertised = {host: host.address for host in hosts}
        self.record = Record()
        self._notes: list[tuple[float, str]] = []
        self._environment = {
            **os.environ,
            "PATH": f"{Path(tool('SWARMPY_TEST_DOCKER_CLI')).parent}:{os.environ['PATH']}",
            "DOCKER_CONFIG": str(directory / "docker"),
            "BUILDKIT_PROGRESS": "quiet",
            "DOCKER_HOST": self.host.docker_host,
            "NO_COLOR": "1",
        }

    def install(
        self,
        images: Images,
        prepare: Callable[[Site], None] = lambda _: None,
        deploy: Callable[[Site], None] = deploy_successfully,
    ) -> None:
        """Start the hosts and deploy the project for the first time."""
        self.note("install")
        self.images = images
        for host in self.hosts:
            self.prepare_host(host)
        prepare(self)
        self._first_deployment(deploy)

    def prepare_host(self, host: Host) -> None:
        """Start a host whose disk is empty, with the base images."""
        if isinstance(self.images, Path):
            copy_engine_data(self.images, host)
        self._start_host(host)

    def edit(self, file: str, old: str, new: str) -> None:
        """Replace a text that occurs once in a file of the project."""
        path = self.project / file
        text = path.read_text()
        assert text.count(old) == 1, f"{old!r} occurs {text.count(old)} times in {file}"
        path.write_text(text.replace(old, new))
        self.note(f"edit {file}: {old!r} -> {new!r}")

    @abstractmethod
    def deploy(self, *, code: int | None = 0, compose_code: int = 0) -> None:
        """Build and deploy the project. The codes are the exit codes that the judge expects."""

    def plan_and_deploy(self) -> None:
        self.deploy()

    def expect_status(self, cause: str | None) -> None:  # noqa: B027
        """Give `status` a minute to name a reason or an object, or with None to become quiet."""

    def signal_daemon(self, number: signal.Signals) -> None:  # noqa: B027
        """Send a signal to SwarmPy's daemon, but not to its supervisor."""

    def stop_daemon(self, number: signal.Signals = signal.SIGTERM) -> None:  # noqa: B027
        """End SwarmPy's daemon and its supervisor."""

    def start_daemon(self) -> None:  # noqa: B027
        """Start SwarmPy's daemon, without waiting for it."""

    def containers(self, service: str) -> list[str]:
        return self.host.docker("ps", "-qf", f"label={self._label(service)}").split()

    def container(self, service: str) -> str:
        """Return the id of a service's only running container."""
        found = self.containers(service)
        assert len(found) == 1, f"{service} has {len(found)} running containers"
        return found[0]

    def inspect(self, service: str, field: str) -> str:
        return self.host.docker(
            "inspect", "-f", "{{" + field + "}}", self.container(service)
        ).strip()

    def exec(self, service: str, *argv: str) -> str:
        self.note(f"in {service}: {' '.join(argv)}")
        return self.host.docker("exec", self.container(service), *argv)

    def kill_container(self, service: str) -> None:
        """Kill the main process. `docker kill` would turn the restart policy off."""
        pid = int(self.inspect(service, ".State.Pid"))
        assert pid > 1, f"{service} is not running"
        self.note(f"kill {service}")
        os.kill(pid, signal.SIGKILL)

    def stop_engine(self) -> None:
        self.note("stop the engine")
        self.host.stop_engine()

    def start_engine(self, host: Host | None = None) -> None:
        self.note("start the engine")
        (host or self.host).start_engine(WAIT_S, live_restore=False)  # Docker's default

    def power_off(self, host: Host) -> None:
        self.note(f"power off {host.name}")

        def is_off() -> bool:
            host.power_off()  # one pass misses the processes that start meanwhile
            return not host.pids()

        until(is_off, WAIT_S, f"{host.name} has no processes")

    def boot(self, mount: Callable[[], None] = lambda: None) -> None:
        self.host.reset_kernel_state()
        mount()
        self._start_host(self.host)
        self.start_daemon()

    def note(self, text: str) -> None:
        self._notes.append((time.time(), text))

    def timeline(self) -> str:
        """Return the steps, the commands' output and each change in the responses."""
        lines = list(self._notes)
        for result, group in itertools.groupby(self.client.requests, lambda r: r.page or r.error):
            requests = list(group)
            slowest_s = max(request.ended_s - request.began_s for request in requests)
            text = f"  {len(requests)} requests, slowest {slowest_s:.1f} s: {result}"
            lines.append((requests[0].ended_s, text))
        return f"--- {type(self).__name__}\n" + "\n".join(
            f"{time.strftime('%X', time.gmtime(at_s))} " + text.strip("\n").replace("\n", "\n\t| ")
            for at_s, text in sorted(lines)
        )

    def logs(self) -> str:
        """Return the ends of the logs of daemons, engines and containers."""
        patterns = {"swarmpy/daemon.log": LOG_LINES, "dockerd.log": 10, "data/*/*/*-json.log": 10}
        return "\n".join(
            line
            for host in self.hosts
            for pattern, count in patterns.items()
            for path in host.root.glob(pattern)
            for line in (f"--- {path}", run("tail", f"-n{count}", str(path), check=False))
        )

    def _start_host(self, host: Host) -> None:
        if small_disk.is_attached(host):
            small_disk.mount_tmp(host, self.directory)
        if isinstance(self.images, Registry):
            self.images.serve(host)
        self.start_engine(host)

    def _record_command(self, name: str, result: CommandResult, code: int | None) -> None:
        self.note(f"exit {result.returncode}\n{result.stdout}{result.stderr}")
        if code is not None:
            self.record.commands.append(Command(name, result.returncode, code))

    def _first_deployment(self, deploy: Callable[[Site], None]) -> None:
        deploy(self)

    @abstractmethod
    def _label(self, service: str) -> str:
        """Return the label of a service's containers."""


class ComposeSite(Site):
    def deploy(self, *, code: int | None = 0, compose_code: int = 0) -> None:
        self.compose("up", "--detach", "--build", code=compose_code)

    def compose(self, *args: str, code: int = 0) -> None:
        name = f"docker-compose {' '.join(args)}"
        self.note(name)
        program, file = tool("SWARMPY_TEST_DOCKER_COMPOSE"), self.project / "compose.yaml"
        result = subprocess.run(
            self.host.inside(program, "--progress=quiet", f"--file={file}", *args),
            # Compose refuses conda-forge's buildx, which reports no version.
            env={**self._environment, "DOCKER_BUILDKIT": "0"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=WAIT_S,
            check=False,
        )
        self._record_command(name, result, code)

    def _label(self, service: str) -> str:
        return f"com.docker.compose.service={service}"


class SwarmSite(Site):
    """Commands run on a workstation whose project no host sees, and build on the first host."""

    def __init__(
        self,
        hosts: Sequence[Host],
        directory: Path,
        client: Client,
        roles: Sequence[str] = (),
        project: Path = PROJECT,
    ) -> None:
        """The other hosts join in `roles` after the first deployment, so they start empty."""
        super().__init__(hosts, directory, client, project)
        self.cluster = Cluster(list(hosts))
        self._roles = roles
        self.joins_first = False
        self._environment["DOCKER_CONFIG"] = buildx_config(directory)
        self._state_dir = self.cluster.state_dir(self.host)
        self._environment["SWARMPY_HOST"] = f"unix://{self._state_dir}/swarmpy.sock"

    def swarmpy(self, *args: str, code: int | None = 0) -> CommandResult:
        """Run a command. The judge expects the exit code `code`, unless that is None."""
        name = f"swarmpy {' '.join(args)}"
        self.note(name)
        result = self._run(*args)
        self._record_command(name, result, code)
        return result

    def deploy(self, *, code: int | None = 0, compose_code: int = 0) -> None:
        self._stack("deploy", code)

    def plan_and_deploy(self) -> None:
        before = self.client.sample().pages
        code = self._stack("plan", None).returncode
        planned = self.client.sample().pages
        self.deploy()
        self.record.plans.append(Plan(code, before, planned, self.client.sample().pages))

    def expect_status(self, cause: str | None) -> None:
        deadline_s = time.monotonic() + STATUS_S
        while True:
            is_last = time.monotonic() > deadline_s
            result = self._run("status", "--format", "json")
            document = json.loads(result.stdout)
            problems = (document["swarm"] or {}).get("problems", []) + [
                {"reason": one["reason"], "name": "this node", "cause": one["message"]}
                for one in document["node"]["conditions"]
            ]
            causes = frozenset(problem[key] for problem in problems for key in ("reason", "name"))
            status = Status(result.returncode, causes, cause)
            if is_last or not any(check_status(status)):
                break
            time.sleep(2)
        lines = ["{reason} {name}: {cause}".format_map(problem) for problem in problems]
        self.note("\n".join([f"status: exit {result.returncode}", *lines, result.stderr]))
        self.record.statuses.append(status)

    def signal_daemon(self, number: signal.Signals) -> None:
        self.note(f"{number.name} to the daemon")
        os.kill(self._daemon_pids()[1], number)

    def stop_daemon(self, number: signal.Signals = signal.SIGTERM) -> None:
        self.note(f"{number.name} to the supervisor and the daemon")
        pids = self._daemon_pids()
        for pid in pids if number == signal.SIGKILL else pids[:1]:  # it forwards other signals
            os.kill(pid, number)
        until(lambda: set(pids).isdisjoint(self.host.pids()), WAIT_S, "the daemon exits")

    def start_daemon(self) -> None:
        self.note("start the daemon")
        self.cluster.start_node(self.host, DOCKER_HOST=self.host.docker_host)

    def _daemon_pids(self) -> tuple[int, int]:
        supervisor = int((self._state_dir / "daemon.pid").read_text())
        return supervisor, int(run("pgrep", "-P", str(supervisor), "-f", "swarmpy[.]daemon "))

    def _run(self, *args: str) -> CommandResult:
        return command_line.swarmpy(
            args, self._environment, timeout_s=WAIT_S, namespaces=[FABRIC_FILE]
        )

    def _stack(self, verb: str, code: int | None) -> CommandResult:
        file = self.project / "compose.yaml"
        return self.swarmpy("stack", verb, "-c", str(file), STACK, code=code)

    def _start_host(self, host: Host) -> None:
        Path(PROJECTS_DIRECTORY).mkdir(parents=True, exist_ok=True)
        for path in (PROJECTS_DIRECTORY, str(self.project)):
            host.mount_own_directory(path)
        super()._start_host(host)

    def _first_deployment(self, deploy: Callable[[Site], None]) -> None:
        self._add_node(self.host, "init")
        if self.joins_first:
            self._join_others()
            # Otherwise the random node ids would decide which host gets the stack.
            constraint = f"--constraint=node.hostname!={self.host.name}"
            options = ("--name=other", "--no-resolve-image", "--entrypoint=python", constraint)
            self.swarmpy(
                "service", "create", *options, "--", "localhost:5000/python:3", "-mhttp.server"
            )
        super()._first_deployment(deploy)
        if not self.joins_first:
            self._join_others()

    def _join_others(self) -> None:
        for host, role in zip(self.other_hosts, self._roles, strict=True):
            token = self._run("token", "create", "--role", role, "--quiet").stdout.strip()
            self._add_node(host, "join", f"{self.advertised[self.host]}:2377", "--token", token)
        if added := self._roles.count("manager"):
            until(lambda: self._voters() == 1 + added, WAIT_S, "every manager has a vote")

    def _voters(self) -> int:
        swarm = json.loads(self._run("status", "--format", "json").stdout)["swarm"] or {}
        return (swarm.get("totals") or {}).get("managers", 0)

    def _add_node(self, host: Host, *args: str) -> None:
        """On a slow machine, the command stops waiting before the node is ready."""
        self.note(f"swarmpy {args[0]} on {host.name}")
        flags = (*self.cluster._flags(host), "--hostname", host.name)
        flags += ("--advertise-addr", self.advertised[host])
        result = self.cluster.swarmpy(host, *args, *flags, check=False)
        assert result.returncode in {0, TimedOut.exit_code}, result.stdout + result.stderr
        self.cluster.members.append(host)
        until(lambda: self.cluster.all_ready(self.host), WAIT_S, "all nodes are ready")

    def _label(self, service: str) -> str:
        return f"swarmpy.service={STACK}_{service}"
