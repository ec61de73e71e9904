"""Dry runs of the CLI and of the real kubectl leave a real daemon's store unchanged."""

import json
import shlex

import pytest
import typer.main
from typer.testing import CliRunner

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import fetch_tables
from swarmpy.cli.main import app
from tests.e2e.kubernetes.test_kubernetes_api import KUBECTL, Kubectl, serving
from tests.e2e.loopback import loopback_swarm

pytestmark = pytest.mark.timeout(300)

TABLES = (
    "accounts", "configs", "cron_jobs", "load_balancers", "network_policies", "networks",
    "revisions", "role_bindings", "roles", "routes", "secrets", "services", "stacks", "tasks",
    "volumes",
)  # fmt: skip
"""The objects below start no tasks, so the daemon does not write to these on its own."""
MANIFEST = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME, labels: {app: web}}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: main
          image: none
          resources: {requests: {cpu: 10m}}
          env: [{name: SHARE, value: "VALUE"}]
"""
SHARE = "mount //nas/media"
COMMANDS = {
    "stack deploy": ["-c compose.yaml shop"],
    "rebalance": [""],
    "system prune": [""],
    "machine reboot": [],  # needs hosts: tests/simulation/test_machine_reboot.py
    "apply": ["-f new.yaml", "-f new.yaml --prune --all"],
    "diff": ["-f new.yaml"],
    "replace": ["-f changed.yaml"],
    "create": [
        "-f new.yaml",
        "namespace other",
        "configmap other --from-literal=a=b",
        "secret generic other --from-literal=a=b",
        "secret docker-registry r --docker-server=r.test --docker-username=u --docker-password=p",
        "deployment other --image=none",
        "serviceaccount other",
    ],
    "delete": ["-f web.yaml", "deployment web", "deployments --all", "namespace keep"],
    "run": ["other --image=none"],
    "expose": ["deployment web --port=80"],
    "autoscale": ["deployment web --max=2"],
}
"""Command -> arguments that would change the store. Rebalance and prune have tests with tasks."""
EXIT_CODES = {"stack deploy": 2, "diff": 1}
"""These commands report through their exit code that something would change."""


def dry_run_commands(command, path=()):
    """Yield the path of every command that has a --dry-run flag."""
    if any("--dry-run" in parameter.opts for parameter in command.params):
        yield path
    if hasattr(command, "list_commands"):
        context = command.context_class(command)
        for name in command.list_commands(context):
            yield from dry_run_commands(command.get_command(context, name), (*path, name))


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("manifests")
    for file, name, value in (
        ("web", "web", SHARE),
        ("changed", "web", "b"),
        ("new", "new", SHARE),
    ):
        text = MANIFEST.replace("NAME", name).replace("VALUE", value)
        (directory / f"{file}.yaml").write_text(text)
    (directory / "compose.yaml").write_text("services: {web: {image: none}}")
    return directory


@pytest.fixture(scope="module")
def swarm(files):
    with loopback_swarm() as swarm:
        swarm.init(1)
        swarm.swarmpy(1, "apply", "-f", str(files / "web.yaml"))
        swarm.swarmpy(1, "create", "namespace", "keep")
        swarm.swarmpy(1, "create", "configmap", "a", "-n", "keep", "--from-literal=a=1")
        yield swarm


def contents(swarm):
    """Return the registry logins, and table -> id -> the user-controlled part of each object."""
    with SyncClient.connect(swarm.host(1)) as client:
        cache = fetch_tables(client, TABLES)
        logins = [row.registry for row in client.registries()]
    return logins, {
        table: {
            key: (getattr(row, "spec", None), getattr(row, "removing", False))
            for key, row in cache.tables[table].items()
        }
        for table in TABLES
    }


def test_no_cli_dry_run_changes_the_store(swarm, files, monkeypatch):
    monkeypatch.chdir(files)
    monkeypatch.setenv("SWARMPY_HOST", swarm.host(1))
    before, covered = contents(swarm), set()
    for path in dry_run_commands(typer.main.get_command(app)):
        name = " ".join(path).removeprefix("kubectl ")
        covered.add(name)
        is_kubectl = path[0] == "kubectl"
        for arguments in COMMANDS[name]:
            for flag in ("--dry-run=server", "--dry-run=client") if is_kubectl else ("--dry-run",):
                result = CliRunner().invoke(app, [*path, *shlex.split(arguments), flag])
                assert result.exit_code == EXIT_CODES.get(name, 0), result.output
                assert contents(swarm) == before, (path, arguments, flag)
    assert covered == set(COMMANDS)
    for arguments in (
        "delete namespace keep --cascade=orphan",
        "delete -f web.yaml -l app=other",
        "scale deployment web --replicas=1 --dry-run=server",
        "create token default --dry-run=server",
    ):
        assert CliRunner().invoke(app, ["kubectl", *arguments.split()]).exit_code == 1, arguments
        assert contents(swarm) == before, arguments


def test_kubectl_dry_runs_and_refused_deletions_change_nothing(swarm, files, tmp_path):
    if not KUBECTL:
        pytest.skip("no kubectl here: apt-get install kubernetes-client")
    with serving(swarm, "kubectl", "proxy", "--port=0") as address:
        kubectl = Kubectl(f"http://{address}", tmp_path)
        before = contents(swarm)
        for args in (
            ("delete", "namespace", "keep"),
            ("delete", "deployments", "--all"),
            ("delete", "deployment", "web", "--cascade=orphan"),
            ("apply", "-f", str(files / "changed.yaml")),
            ("create", "configmap", "other"),
            ("scale", "deployment", "web", "--replicas=1"),
        ):
            result = kubectl.run(*args, "--dry-run=server")
            # kubectl 1.20 looks for dry-run support in OpenAPI v2 and sends nothing.
            assert result.returncode == 0 or "doesn't support dry-run" in result.stderr, (
                result.stderr
            )
            assert contents(swarm) == before, args
        orphaned = kubectl.run("delete", "namespace", "keep", "--cascade=orphan")
        assert (orphaned.returncode, "orphan" in orphaned.stderr) == (1, True)
        assert contents(swarm) == before

        kubectl("create", "-f", str(files / "new.yaml"))
        template = json.loads(kubectl("get", "deployment", "new", "-o", "json"))["spec"]["template"]
        assert template["spec"]["containers"][0]["env"] == [{"name": "SHARE", "value": SHARE}]
        kubectl("delete", "deployment", "new")
