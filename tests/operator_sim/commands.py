"""The command line of each step. The driver runs it, and a printed script contains it."""

import re
import shlex

from tests.operator_sim.observations import Command
from tests.operator_sim.scenario import OTHER_STACK, SECRET, STACK, VARIABLE, Step, data_name

MEMBER = "alice"
TIMEOUT = ("--timeout", "4m")
REPOSITORY = ("repository", "add", "main")
LOCATION = "$REPOSITORY"
"""The driver replaces it with the location of the first repository."""
SECOND_REPOSITORY = (
    "repository",
    "add",
    "--default",
    "--state-schedule=off",
    "new",
    f"{LOCATION}2",
)
SECRET_ACTIONS = ("create-secret", "rotate")
"""They read the file `SECRET`, which has the number of their step."""
GIT_URL = "https://git.example/shop.git"
POLL_INTERVAL_S = 5
SOURCE_LINE = ["stack", "follow", STACK, "--format", "json"]
NOW_LINE = ["stack", "follow", STACK, "--now", *TIMEOUT]


def command_line(step: Step, index: int, node: str, directory: str) -> list[str]:
    """Return the arguments of `swarmpy`. `directory` has one project directory for each stack."""
    stack, name = step.stack, data_name(step.stack, step.name)
    reason = ("--reason", reason_of(index))
    revision = ("--to", str(step.number)) if step.number else ()
    lines = {
        "deploy": ("stack", "deploy", *_file_flags(step, directory), *reason, *TIMEOUT, stack),
        "plan": plan_line(step, directory),
        "rollback": ("stack", "rollback", *revision, *reason, *TIMEOUT, stack),
        "service-rollback": ("service", "rollback", *TIMEOUT, name),
        "service-restart": ("service", "restart", *TIMEOUT, name),
        "service-update": ("service", "update", "--env-add", f"STEP={index}", *TIMEOUT, name),
        "scale": ("service", "scale", *TIMEOUT, f"{name}={step.number}"),
        "stack-stop": ("stack", "stop", *TIMEOUT, stack, *step.name.split()),
        "stack-start": ("stack", "start", *TIMEOUT, stack, *step.name.split()),
        "stack-restart": ("stack", "restart", *TIMEOUT, stack),
        "create-secret": ("secret", "create", SECRET, f"{directory}/{SECRET}"),
        "rotate": ("secret", "update", SECRET, f"{directory}/{SECRET}"),
        "env-set": ("stack", "env", "set", stack, f"{VARIABLE}={value_of(index)}"),
        "env-apply": ("stack", "env", "apply", *reason, *TIMEOUT, stack),
        "suspend": ("cronjob", "suspend", name),
        "remove": ("stack", "rm", *TIMEOUT, stack),
        "remove-volumes": ("stack", "rm", "--volumes", *TIMEOUT, stack),
        "drain": ("node", "drain", "--force", node),
        "activate": ("node", "update", "--availability", "active", node),
        "demote": ("node", "demote", node),
        "remove-node": ("node", "rm", "--force", node),
        "move": ("volume", "move", name, node),
        "failover": ("volume", "failover", "--force", name),
        "backup": ("volume", "backup", name),
        "restore": ("volume", "restore", "--force", name),
        "stack-backup": ("stack", "backup", stack),
        "stack-restore": ("stack", "restore", "--force", "--allow-incomplete", *TIMEOUT, stack),
        "restore-copy": ("volume", "restore", "--into", f"{name}_copy", name),
        "label": (
            "kubectl",
            "label",
            "-n",
            stack,
            "--overwrite",
            "pvc",
            step.name,
            f"step={index}",
        ),
        "clean-default": ("kubectl", "delete", "pvc", "--all", "-n", "default"),
        "new-default": (*SECOND_REPOSITORY, "--password-file", f"{directory}/password"),
        "invite": ("user", "add", "-q", "-n", stack, "--role", step.name, _user(step)),
        "intrude": ("stack", "rm", *TIMEOUT, OTHER_STACK),
        "apply": ("apply", "-n", stack, "-f", f"{directory}/workload.yaml"),
    }
    return list(lines[step.action])


def offered_items(command: Command) -> set[str]:
    """Return the values of --accept that the error of a refused command prints."""
    offer = re.search(r"if this is intended, add (--accept .*)", command.stderr)
    return set(shlex.split(offer[1])[1::2]) if offer and command.exit_code == 6 else set()


def plan_line(step: Step, directory: str) -> list[str]:
    return ["stack", "plan", *_file_flags(step, directory), step.stack]


def follow_line(step: Step) -> list[str]:
    profile = ("--profile", step.file.profile) if step.file.profile else ("--unset=profile",)
    settings = f"--every={POLL_INTERVAL_S}s", "--take-over", *profile
    return ["stack", "follow", STACK, GIT_URL, *settings, *TIMEOUT]


def approval_line(commit_id: str) -> list[str]:
    return ["stack", "follow", STACK, "--approve", commit_id[:7], *TIMEOUT]


def sdk_line(step: Step, index: int, directory: str) -> list[str]:
    """Return the arguments of sdk_deploy.py."""
    arguments = (file_path(step, directory), step.stack, reason_of(index), step.file.profile)
    return [*filter(None, arguments), *["--resolve"] * step.resolves_images]


def file_path(step: Step, directory: str) -> str:
    return f"{directory}/{step.stack}/compose.yaml"


def reason_of(index: int) -> str:
    """The reason identifies a step's revision in the history."""
    return f"step-{index + 1}"


def value_of(index: int) -> str:
    """Return the value that a step stores."""
    return f"key-{index + 1:03}"


def user_of(step: Step) -> str:
    """Return the member who runs a step, or "" for an administrator."""
    return MEMBER if step.client == "member" or step.action == "intrude" else ""


def _user(step: Step) -> str:
    return MEMBER if step.name == "edit" else "reader"


def _file_flags(step: Step, directory: str) -> tuple[str, ...]:
    profile = ("--profile", step.file.profile) if step.file and step.file.profile else ()
    service = ("--service", step.name) if step.name else ()
    never = () if step.resolves_images else ("--resolve-image", "never")
    return "-c", file_path(step, directory), *profile, *service, *never
