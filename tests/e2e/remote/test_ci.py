"""The steps of action.yml and the jobs of docs/guides/ci.md deploy through a real sshd and port."""

import json
import re
from dataclasses import dataclass

import pytest
import yaml

from tests.e2e.hosts import Host
from tests.e2e.manual.pages import BLOCK
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote import ssh_hosts
from tests.e2e.remote.workstation import HOME, PLACEHOLDER_URL, REPOSITORY, Workstation

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

ACTION = yaml.safe_load((REPO_ROOT / "action.yml").read_text())
INSTALL_STEP, DEPLOY_STEP = ACTION["runs"]["steps"]
MANAGER_PORT = f"{Host(1).address}:2378"
PAGE = (REPO_ROOT / "docs/guides/ci.md").read_text()
PAGE = PAGE.replace("host1:2378,host2:2378,host3:2378", MANAGER_PORT).replace("host1", "h1")
WORKFLOW, GITLAB_SSH, GITLAB_PORT = (yaml.safe_load(text) for _, text in BLOCK.findall(PAGE))
EXPRESSION = re.compile(r"\$\{\{ \w+\.([\w-]+) \}\}")
WORKSPACE = f"{HOME}/project"
COMPOSE = """
services:
  web:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    deploy:
      labels: {release: "$RELEASE", inputs: "${INPUT_SSH_KEY:-}${INPUT_IDENTITY:-}${SSH_KEY:-}"}
"""


def expand(text, values):
    return EXPRESSION.sub(lambda match: values[match[1]], text)


@dataclass(frozen=True)
class Pipeline:
    station: Workstation
    manager: Host
    secrets: dict[str, str]

    def run_step(self, step, inputs, **options):
        """Run a step of the action as GitHub's runner does."""
        assert step["shell"] == "bash"
        assert "${{" not in step["run"]
        defaults = {name: one.get("default", "") for name, one in ACTION["inputs"].items()}
        assert inputs.keys() <= defaults.keys()
        values = defaults | inputs
        output = self.station.run(
            step["run"],
            directory=f"{WORKSPACE}/{expand(step.get('working-directory', ''), values)}",
            CI="true",
            GITHUB_ACTION_PATH=REPOSITORY,
            RUNNER_TEMP=f"{HOME}/temp",
            **{name: expand(text, values) for name, text in step.get("env", {}).items()},
            **options,
        )
        self.check_no_key_is_left(output)
        return output

    def run_action(self, changes, **options):
        """Run the last step with the inputs of the page's workflow, except for `changes`."""
        shown = WORKFLOW["jobs"]["deploy"]["steps"][-1]["with"]
        inputs = {name: expand(text, self.secrets) for name, text in shown.items()}
        return self.run_step(DEPLOY_STEP, inputs | changes, **options)

    def run_gitlab_job(self, job, **options):
        """Run a job. The trap replaces the end of its container."""
        script = "\n".join(["trap 'ssh-agent -k || true; rm -rf ~/.ssh' EXIT", *job["script"]])
        commit = self.station.run("git rev-parse HEAD", directory=REPOSITORY).strip()
        source = f"file://localhost{REPOSITORY}@{commit}"
        script = script.replace(f"{PLACEHOLDER_URL}@COMMIT", source)
        path = self.station.create_python(f"{HOME}/image")
        variables = {"CI": "true", "PATH": path, **job["variables"]}
        return self.station.run(script, directory=WORKSPACE, **variables, **options)

    def check_no_key_is_left(self, output):
        lines = [self.secrets["SSH_KEY"].splitlines()[4], self.secrets["IDENTITY"].splitlines()[2]]
        assert [line for line in lines if line in output] == []
        search = ("grep", "-rlsF", "-D", "skip", "\n".join(lines), HOME, "/var/tmp")
        assert self.station.laptop.host.exec(*search, check=False) == ""

    def deployed_release(self):
        listed = self.station.laptop.swarmpy("service", "inspect", "shop_web", "-o", "json").stdout
        assert "PRIVATE KEY" not in listed
        return re.search(r'"release": "(.*?)"', listed)[1]

    def logins(self):
        return (self.manager.root / "sshd.log").read_text().count("Accepted publickey")


@pytest.fixture(scope="module")
def pipeline(make_hosts):
    manager, client = make_hosts(2)
    laptop = ssh_hosts.set_up([manager], client, 2378)
    ssh_hosts.use_checkout(manager)
    laptop.swarmpy("machine", "init", "root@h1")
    invitation = laptop.swarmpy("user", "add", "ci", "--role=edit", "--namespace=shop", "--quiet")
    identity = client.root / "ci.pem"
    laptop.swarmpy("user", "accept", "-", "--identity", str(identity), stdin=invitation.stdout)
    # A CI system stores a secret without its last line break.
    secrets = {
        "SSH_KEY": (laptop.ssh_dir / "id_ed25519").read_text().strip(),
        "SSH_KNOWN_HOSTS": client.exec("ssh-keygen", "-F", "h1").strip(),
        "OTHER_HOST_KEY": f"h1 {ssh_hosts.new_key(client.root / 'other_key')}",
        "IDENTITY": identity.read_text().strip(),
    }
    station = Workstation.create(laptop)
    (station.home / "temp").mkdir()
    (station.home / "project/other").mkdir(parents=True)
    (station.home / "project/compose.yaml").write_text(COMPOSE)
    (station.home / "project/other/a b.yaml").write_text(COMPOSE)
    station.own_files()
    pipeline = Pipeline(station, manager, secrets)
    pipeline.run_step(INSTALL_STEP, {})
    return pipeline


def test_the_action_deploys_over_ssh(pipeline):
    pipeline.run_action({}, RELEASE="ssh")
    assert pipeline.deployed_release() == "ssh"

    limited = {
        "host": f"ssh://{ssh_hosts.LIMITED_USER}@h1",
        "ssh-key": pipeline.secrets["SSH_KEY"].replace("\n", "\r\n"),
    }
    pipeline.run_action(limited, RELEASE="limited")
    assert pipeline.deployed_release() == "limited"


def test_the_action_deploys_through_the_port_and_expands_no_argument(pipeline):
    reason = "$(touch expanded); `touch expanded` *"
    inputs = {
        "host": MANAGER_PORT,
        "identity": pipeline.secrets["IDENTITY"],
        "args": f'-c "a b.yaml" --reason "{reason}"\nshop',
        "working-directory": "other",
    }
    pipeline.run_step(DEPLOY_STEP, inputs, RELEASE="port")
    assert pipeline.deployed_release() == "port"
    history = pipeline.station.laptop.swarmpy("stack", "history", "shop", "-o", "json").stdout
    assert json.dumps(reason) in history


def test_the_action_does_not_log_in_to_a_host_with_an_unknown_or_changed_key(pipeline):
    """The runner's own settings accept any key, and must not apply."""
    other_key, before = pipeline.secrets["OTHER_HOST_KEY"], pipeline.logins()
    pipeline.station.run("mkdir ~/.ssh; echo StrictHostKeyChecking no >~/.ssh/config")
    try:
        assert "key has changed" in pipeline.run_action({"known-hosts": other_key}, code=1)
        unknown = {"known-hosts": other_key.replace("h1", "h9", 1)}
        assert "key is not known" in pipeline.run_action(unknown, code=1)
    finally:
        pipeline.station.run("rm -r ~/.ssh")
    assert pipeline.logins() == before


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({"known-hosts": " \n"}, "known-hosts"),
        ({"ssh-key": ""}, "ssh-key"),
        ({"host": ""}, "host"),
        ({"host": MANAGER_PORT}, "identity"),
        ({"args": "--reason 'open"}, "args"),
    ],
)
def test_the_action_names_a_missing_or_invalid_input(pipeline, changes, name):
    assert pipeline.run_action(changes, code=2).startswith(f"error: the input {name} is ")


def test_the_gitlab_job_deploys_over_ssh_and_verifies_the_host(pipeline):
    job, secrets = GITLAB_SSH["deploy"], pipeline.secrets
    before = pipeline.logins()
    output = pipeline.run_gitlab_job(job, SSH_KEY=secrets["SSH_KEY"], code=1)
    assert "key is not known" in output
    assert pipeline.logins() == before

    variables = {name: secrets[name] for name in ("SSH_KEY", "SSH_KNOWN_HOSTS")}
    output += pipeline.run_gitlab_job(job, RELEASE="gitlab-ssh", **variables)
    assert pipeline.deployed_release() == "gitlab-ssh"
    pipeline.check_no_key_is_left(output)


def test_the_gitlab_job_deploys_through_the_port(pipeline):
    file = pipeline.station.home / "SWARMPY_IDENTITY"
    file.write_text(pipeline.secrets["IDENTITY"])
    try:
        variables = {"SWARMPY_IDENTITY": f"{HOME}/{file.name}", "RELEASE": "gitlab-port"}
        output = pipeline.run_gitlab_job(GITLAB_PORT, **variables)
    finally:
        file.unlink()
    assert pipeline.deployed_release() == "gitlab-port"
    pipeline.check_no_key_is_left(output)
