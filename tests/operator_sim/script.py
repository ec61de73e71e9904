"""Prints a run as a shell script that repeats it on a real swarm."""

import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.operator_sim import commands, sdk_deploy
from tests.operator_sim.compose import PROJECT_FILES, WORKLOAD, compose_text, edited_files
from tests.operator_sim.driver import FAULTS
from tests.operator_sim.observations import LEFTOVER, Run, StepResult
from tests.operator_sim.scenario import DISK_PATH, HOST_PATHS, PREFIX, READY_PATH, Step

REQUESTS = """\
requests() { # ENTRY CURL-ARG...: print each change in the answers
  e=$1; shift; while sleep 0.5; do curl -fsm 60 "$@" || echo FAILED; done |
    while read -r a; do [ "$a" = "$last" ] || echo "$(date +%T) $e: $a"; last=$a; done
}"""


def shell_script(run: Run, violations: Iterable[object] = ()) -> str:
    """Faults are prompts, because only the reader can cut a host's power."""
    lines = ["#!/bin/bash", *(f"# {violation}".replace("\n", "\n# ") for violation in violations)]
    lines += _preamble(run)
    entries: set[str] = set()
    for index, result in enumerate(run.results):
        lines += ["", *_step(index, result, is_spread=run.scenario.is_spread)]
        for service in result.step.file.active if result.step.file else ():
            lines += [_requests(entry) for entry in service.entries if entry not in entries]
            entries.update(service.entries)
        if result.step.wait_s:
            lines.append(f"sleep {result.step.wait_s}")
    lines += ["", "swarmpy status", *_report(run)]
    return "\n".join(lines) + "\n"


def _preamble(run: Run) -> Iterator[str]:
    scenario = run.scenario
    texts = "".join(compose_text(file) for _, file in scenario.files)
    services = [one for _, file in scenario.files for one in file.services]
    yield f"# Needs a swarm of {', '.join(scenario.nodes)} (m: manager) with the image busybox."
    yield "# Run it on another machine, whose context is that swarm."
    if paths := [path for path in (*HOST_PATHS, DISK_PATH, READY_PATH) if path in texts]:
        yield f"# On every node: mkdir -p {' '.join(paths)}"
    for tag in scenario.image_tags:
        yield f"# On every node: docker tag busybox busybox:{tag}"
    yield 'cd "$(mktemp -d)" || exit'
    if any(one.entries for one in services):
        yield ': "${NODE:?set it to the address of a node}"'
        yield "set -m; trap 'for job in $(jobs -p); do kill -- -$job; done' EXIT"
        yield REQUESTS
    for stack in dict.fromkeys(stack for stack, _ in scenario.files):
        for name, text in PROJECT_FILES.items():
            path = Path(stack, name)
            if path.parent.name == stack or f"./{path.parent.name}:" in texts:
                yield f"mkdir -p {path.parent}; {_write(path, text)}"
    if any(x.has_backup or any(one.keep for one in x.volumes) for _, x in scenario.files):
        location = '"${REPOSITORY:?set it to a restic location that all nodes reach}"'
        add = shlex.join(commands.REPOSITORY)
        yield f"echo example | swarmpy {add} {location} --password-file -"


def _files(index: int, step: Step, *, is_spread: bool) -> Iterator[str]:
    if step.file:
        yield _write(commands.file_path(step, "."), compose_text(step.file, is_spread=is_spread))
        edits = edited_files(step.file).items()
        yield from (_write(Path(step.stack, name), text) for name, text in edits)
    if step.action == "apply":
        yield _write("workload.yaml", WORKLOAD)
    if step.action in commands.SECRET_ACTIONS:
        yield f"echo {index} >{commands.SECRET}"


def _step(index: int, result: StepResult, *, is_spread: bool) -> Iterator[str]:
    step, user = result.step, commands.user_of(result.step)
    swarmpy = f"swarmpy --context {user}" if user else "swarmpy"
    yield from _files(index, step, is_spread=is_spread)
    if step.has_plan:
        yield f"{swarmpy} {shlex.join(commands.plan_line(step, '.'))}"
    if step.commit:
        yield from _commit(index, result, swarmpy)
    elif step.client == "sdk":
        yield _write("sdk_deploy.py", Path(sdk_deploy.__file__).read_text())
        arguments = shlex.join(commands.sdk_line(step, index, "."))
        yield _reported(f"python3 sdk_deploy.py {arguments}{_accepted(result)}", result)
    elif step.action not in {*FAULTS, "leftover", "provide", "wait"}:
        line = f"{swarmpy} {shlex.join(commands.command_line(step, index, result.node, '.'))}"
        if step.action == "new-default":
            line = "echo example >password; " + line.replace("'$REPOSITORY2'", '"$REPOSITORY"2')
        if step.action == "invite" and step.name == "edit":
            line = f'swarmpy user accept --name {commands.MEMBER} "$({line})"'
            yield f'admin=$(swarmpy context show); {line}; swarmpy context use "$admin"'
        else:
            yield _reported(line + _accepted(result), result)
    elif step.action != "wait":
        yield f"read -rp {shlex.quote(f'Now {_by_hand(result)}. Then press Enter. ')}"


def _accepted(result: StepResult) -> str:
    return "".join(f" {shlex.quote(f'--accept={item}')}" for item in result.accepted)


def _commit(index: int, result: StepResult, swarmpy: str) -> Iterator[str]:
    step, commit, git = result.step, result.commit, f"git -C {result.step.stack}"
    yield f"{git} init -qb main; {git} add -A"
    yield f"{git} commit -q --allow-empty -m {commands.reason_of(index)}"
    yield f'{git} push -f "${{GIT_URL:?set it to a repository that may be overwritten}}" main'
    if commit and commit.is_setup:
        line = shlex.join(commands.follow_line(step)).replace(commands.GIT_URL, '"$GIT_URL"')
    else:
        yield f"sleep {commands.POLL_INTERVAL_S if step.commit == 'poll' else 0}"
        line = shlex.join(commands.NOW_LINE)
    for _ in range(commit.is_repeated + commit.is_approved if commit else 0):
        yield f"{swarmpy} {line}"
        line = shlex.join(commands.approval_line("ID")).replace("ID", f'"$({git} rev-parse HEAD)"')
    yield _reported(f"{swarmpy} {line}", result)


def _reported(line: str, result: StepResult) -> str:
    line += f'; echo "exit $? (was {result.command.exit_code if result.command else None})"'
    return f"({line}) &" if result.step.in_background else line


def _by_hand(result: StepResult) -> str:
    step, node = result.step, result.node
    name = f"{step.stack}_{step.name}"
    if step.action == "leftover":
        return f"run on {node}: docker run --rm -v {name}:/d busybox sh -c 'echo >/d/{LEFTOVER}'"
    if step.action == "provide":
        return f"run on every node: touch {READY_PATH}/flag"
    action = FAULTS[step.action].format(node=node, number=step.number, name=name)
    return f"begin to {action}" if step.in_background else action


def _requests(entry: str) -> str:
    if entry.isdecimal():
        return f'requests {entry} "http://$NODE:{entry}/" &'
    return f'requests {entry} -H "Host: {entry}" "http://$NODE{PREFIX}/" &'


def _report(run: Run) -> Iterator[str]:
    """A task's log begins with the records that it found."""
    for stack, file in dict(run.scenario.files).items():
        yield f"swarmpy stack history {stack}; swarmpy stack ps {stack}"
        for service in file.active:
            if service.mounts and service.role != "cron":
                yield f"swarmpy service logs {stack}_{service.name} | grep -v wrote"
        if any(volume.keep or volume.standby for volume in file.volumes):
            yield "swarmpy volume ls"


def _write(path: object, text: str) -> str:
    return f"cat >{path} <<'EOF'\n{text}EOF"
