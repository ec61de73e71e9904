"""Shows the progress of a service or stack until it converges or fails."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress

from swarmpy import SyncClient
from swarmpy.cli.flags.base import WaitFlags
from swarmpy.cli.output import render
from swarmpy.cli.output.findings import show_finding
from swarmpy.cli.output.messages import escape_controls
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.client.progress import BEFORE, Progress, ServiceProgress, TaskProgress
from swarmpy.client.watch.wait import Asked
from swarmpy.core.findings.catalogue.images import HIDDEN_IMAGE_FILES
from swarmpy.core.findings.catalogue.traffic import NOT_LISTENING
from swarmpy.core.findings.causes import cause_in, warnings_of
from swarmpy.core.model.events import node_display_name, task_name
from swarmpy.core.model.task import is_terminated
from swarmpy.core.network.ports import closed_ports
from swarmpy.errors import SwarmPyError, TimedOut, Unhealthy
from swarmpy.pb.causes_pb2 import CAUSE_HIDDEN_IMAGE_FILES, CAUSE_NOT_LISTENING
from swarmpy.pb.control_pb2 import DeployStackResponse
from swarmpy.pb.objects_pb2 import (
    CANARY_STATE_INCONCLUSIVE,
    CANARY_STATE_RUNNING,
    CANARY_STATE_SKIPPED,
    ROLLOUT_STATE_PAUSED,
    Node,
    Task,
)
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, TaskState

ROWS_SHOWN = 20
"""Maximum number of task rows on a terminal. Tasks that are not running come first."""
LOG_LINES_SHOWN = 20
HOST_PORTS_NOTE = (
    "If one is in use, run swarmpy doctor there: systemd-resolved may have port 53 "
    "(DNSStubListener=no frees it), and the ingress 80 and 443 (http_port and https_port move it)"
)


@contextmanager
def explain_interrupt(what: str, undo: str = "") -> Iterator[None]:
    """On Ctrl-C, say that only the wait has ended. `undo` says how to revert `what`."""
    try:
        yield
    except KeyboardInterrupt:
        advice = f"to undo it: {undo}" if undo else "to check on it: swarmpy status"
        render.warn(f"stopped waiting, but the {what} continues; {advice}")
        raise


@contextmanager
def explain_cancelled_backup(result: str, listing: str) -> Iterator[None]:
    """On Ctrl-C, say that the backup ends with its call. `listing` is the command that checks."""
    try:
        yield
    except KeyboardInterrupt:
        render.warn(
            f"cancelled the backup, and paused containers resume; no {result} was made, unless "
            f"the upload had just ended; to check: {listing}"
        )
        raise


def undo_command(deployment: DeployStackResponse) -> str:
    """Return the command that reverts a deployment, or "" if there is none."""
    actions = {change.action for change in deployment.changes} - {"unchanged"}
    if deployment.revision > 1 and actions:
        return f"swarmpy stack rollback {deployment.stack.name}"
    if deployment.revision == 1 and actions == {"created"}:
        return f"swarmpy stack rm {deployment.stack.name}"
    return ""


def wait(client: SyncClient, target: Asked, flags: WaitFlags, what: str, undo: str = "") -> None:
    """Wait for `target` to converge, unless --detach is set. Raises as `Client.wait` does.

    Before an error is raised, the last log lines and the warnings of the failing task are printed.
    A stack's failed deployment ends the command with its report instead.
    `what` and `undo` are as in `explain_interrupt`.
    """
    if flags.detach:
        return
    if not isinstance(target, DeployStackResponse):
        _wait_and_explain(client, target, flags, what, undo)
        return
    from swarmpy.cli.output.deployment_report import ending_with_report  # noqa: PLC0415  not for listings

    with ending_with_report(client, target):
        _wait_and_explain(client, target, flags, what, undo)


def _wait_and_explain(
    client: SyncClient, target: Asked, flags: WaitFlags, what: str, undo: str
) -> None:
    try:
        with explain_interrupt(what, undo):
            _wait(client, target, flags)
    except (Unhealthy, TimedOut) as error:
        if task_id := error.fields.get("task"):
            _print_last_lines(client, task_id)
            with suppress(SwarmPyError):  # the caller may not be allowed to read networks
                _note_host_ports(client, client.task(task_id))
        raise


def _note_host_ports(client: SyncClient, task: Task) -> None:
    """A task that binds the host's ports just ends if one is taken, and no node reports that."""
    if not is_terminated(task):
        return
    has_host_port = any(port.mode == PUBLISH_MODE_HOST for port in task.ports)
    attached = {one.network for one in task.spec.networks}
    drivers = {one.spec.driver for one in client.networks() if attached & {one.id, one.spec.name}}
    if has_host_port or "host" in drivers:
        render.note(f"{task_name(task)} binds ports of its host. {HOST_PORTS_NOTE}")


def _print_last_lines(client: SyncClient, task_id: str) -> None:
    """Print the end of a task's log on stderr. A failure to read it is only a warning."""
    try:
        task = client.task(task_id)
        name = task_name(task)
        _warn_of_task(name, warnings_of(task.status))
        responses = list(client.logs(task_id, tail=LOG_LINES_SHOWN))
    except SwarmPyError as error:
        render.warn(f"cannot read the log of task {task_id}: {error.message}")
        return
    data = (line.data for response in responses for line in response.lines)
    lines = [line.decode(errors="replace").rstrip().expandtabs() for line in data]
    if lines:
        render.note(f"last log lines of {name} (task {task_id}):")
    for line in lines[-LOG_LINES_SHOWN:]:
        render.note(f"  {line}")
    for warning in (warning for response in responses for warning in response.warnings):
        render.warn(warning)
    _warn_of_failed_writes(client, task, lines)


def _warn_of_failed_writes(client: SyncClient, task: Task, lines: Iterable[str]) -> None:
    """Give the remedy if a task's log shows that it has tried to change a config or secret."""
    from swarmpy.core.findings.catalogue.client import READ_ONLY_FILE_WRITTEN  # noqa: PLC0415  not for listings
    from swarmpy.core.model.binds import PROJECT_FILE_LABEL  # noqa: PLC0415
    from swarmpy.core.status.file_access import failed_writes  # noqa: PLC0415

    for file in failed_writes(task.spec, lines):
        with suppress(SwarmPyError):  # it is a config, or the caller may not read secrets
            if PROJECT_FILE_LABEL in client.secret(file.name).spec.labels:
                continue  # a bind mount may hold data, which a copy would lose at each restart
        show_finding(READ_ONLY_FILE_WRITTEN(task_name(task), target=file.target))


def _warn_of_task(name: str, warnings: Iterable[str]) -> None:
    """Print what a node reports about a task, unless the leader has already warned about it."""
    from swarmpy.core.container.unsupported import PROCESS  # noqa: PLC0415  slow to import

    for text in warnings:
        if cause_in(text) == CAUSE_NOT_LISTENING:
            show_finding(NOT_LISTENING(name, reason_text=text))
        elif cause_in(text) == CAUSE_HIDDEN_IMAGE_FILES:
            show_finding(HIDDEN_IMAGE_FILES(name, reason_text=text))
        elif not text.startswith(PROCESS.warning_prefix):
            render.warn(f"{name}: {text}")


def _wait(client: SyncClient, target: Asked, flags: WaitFlags) -> None:
    """--quiet leaves out the progress and the summary, but no warning."""
    if flags.quiet:
        last = client.wait_done(target, timeout_s=flags.timeout)
    else:
        snapshots = client.wait(target, timeout_s=flags.timeout)
        last = _redraw(client, snapshots) if render.is_live() else _print_lines(snapshots)
    _report_canaries(last, is_quiet=flags.quiet)
    nodes = client.visible_nodes()
    if not flags.quiet:
        _show_result(client, target, last, nodes)
    for hint in filter(None, (service.hint for service in last.services)):
        render.warn(hint)
    for service in last.services:
        _warn_of_task(service.name, service.warnings)
    _report_ports(client, last, nodes)


def _show_result(
    client: SyncClient, target: Asked, progress: Progress, nodes: Sequence[Node]
) -> None:
    if silent := [one.name for one in progress.services if _does_not_listen(one)]:
        render.echo(f"{_summary(progress)}; not listening yet: {', '.join(silent)}")
    else:
        render.echo(f"✔ {_summary(progress)}")
    if isinstance(target, DeployStackResponse) and render.is_for_person():
        from swarmpy.cli.output.site_addresses import show_addresses  # noqa: PLC0415  not for listings

        show_addresses(client, target.stack, progress, nodes)


def _does_not_listen(service: ServiceProgress) -> bool:
    return any(cause_in(text) == CAUSE_NOT_LISTENING for text in service.warnings)


def _report_canaries(progress: Progress, *, is_quiet: bool = False) -> None:
    """Print how each canary ended. One that checked nothing is a warning."""
    for service in progress.services:
        if service.canary is None:
            continue
        line = escape_controls(f"{service.name}: {service.canary.message}")
        if service.canary.state in {CANARY_STATE_INCONCLUSIVE, CANARY_STATE_SKIPPED}:
            render.warn(line)
        elif not is_quiet:
            render.echo(line)


def _report_ports(client: SyncClient, progress: Progress, nodes: Sequence[Node]) -> None:
    """Warn about ports that a node does not listen on, and say where the loopback ports are."""
    has_closed = any(node.status.closed_ports for node in nodes)
    for one in progress.services:
        if not (has_closed or one.has_loopback_ports):
            continue
        from swarmpy.core.network import loopback, port_remedies, reserved_ports  # noqa: PLC0415  slow to import

        service = client.service(one.service_id)
        closed = closed_ports(service, nodes)
        for message, port in closed.items():
            remedy = port_remedies.published_port_remedy(port)
            has_remedy = port.conflict == reserved_ports.ENGINE_CONFLICT
            render.warn(message if has_remedy else f"{message}; {remedy}")
        tasks = client.tasks(service=service.id) if one.has_loopback_ports else []
        names = list(map(node_display_name, loopback.nodes_of(tasks, nodes)))
        if names and len(nodes) > 1 and not closed:
            render.note(f"{one.name}: {loopback.port_note(service.loopback_ports, names)}")


def _print_lines(snapshots: Iterator[Progress]) -> Progress:
    """Print a line whenever the status of a service changes."""
    printed: dict[str, tuple[object, ...]] = {}
    last = Progress(())
    conversions: tuple[str, ...] = ()
    for last in snapshots:
        for line in (line for line in last.conversions if line not in conversions):
            render.echo(escape_controls(line))
        conversions = last.conversions
        for service in last.services:
            status = _status_key(service)
            if printed.get(service.service_id) != status:
                render.echo(escape_controls(_line(service)))
            printed[service.service_id] = status
    return last


def _redraw(client: SyncClient, snapshots: Iterator[Progress]) -> Progress:
    """Show a live table with one row per task until the wait ends."""
    hostnames = {node.id: node.description.hostname for node in client.visible_nodes()}
    last = Progress(())
    with render.live_table(["TASK", "STATE", "NODE", "MESSAGE"]) as update:
        for last in snapshots:
            rows = [
                (task.name, _state(task.state), hostnames.get(task.node_id, ""), task.reason)
                for service in last.services
                for task in sorted(service.tasks, key=lambda task: task.served)
            ]
            rows[:0] = [
                (one.name, "", "", _waiting(one)) for one in last.services if one.waiting_for
            ]
            hidden = len(rows) - ROWS_SHOWN
            phases = "".join(f"\n{one.name}: {one.phase}" for one in last.services if one.phase)
            phases += "".join(f"\n{line}" for line in last.conversions)
            more = f" · {hidden} more tasks" if hidden > 0 else ""
            update(rows[:ROWS_SHOWN], _summary(last) + more + phases)
    return last


def _status_key(service: ServiceProgress) -> tuple[object, ...]:
    """Return the status to compare. It stays equal while a task repeats the same failure."""
    missing = _first_unconverged(service)
    reason = missing.reason.removeprefix(BEFORE) if missing is not None else ""
    return (_counts(service), service.blocked, reason, _phase_key(service))


def _phase_key(service: ServiceProgress) -> str | int:
    """A canary's figures change with every sample, but are printed only ten times."""
    canary = service.canary
    if canary is not None and canary.state == CANARY_STATE_RUNNING:
        return 10 * canary.observed_ms // canary.duration_ms
    return service.phase


def _first_unconverged(service: ServiceProgress) -> TaskProgress | None:
    """Return the first task that has not converged and has a reason for it."""
    return next((task for task in service.tasks if not task.served and task.reason), None)


def _counts(service: ServiceProgress) -> str:
    if service.waiting_for:
        return f"{service.name}: {_waiting(service)}"
    if service.is_skipped:
        return f"{service.name}: not run after a rollback"
    if service.completed and not service.wanted:
        return f"{service.name}: {service.completed}/{service.completed} completed"
    paused = ", paused" if service.rollout == ROLLOUT_STATE_PAUSED else ""
    counts = f"{service.running}/{service.wanted} {service.counted}{_completed([service])}"
    return f"{service.name}: {counts}{paused}"


def _waiting(service: ServiceProgress) -> str:
    return f"waiting for {', '.join(service.waiting_for)}"


def _completed(services: Iterable[ServiceProgress]) -> str:
    """A job's completed tasks are left out, because its `running` already counts them."""
    completed = sum(one.completed for one in services if not (one.is_job or one.is_skipped))
    return f", {completed} completed" if completed else ""


def _line(service: ServiceProgress) -> str:
    if service.blocked:
        return f"{_counts(service)}, {service.blocked}"
    if (task := _first_unconverged(service)) is not None:
        reason = f": {task.reason}"
        if task.reason.startswith(BEFORE):
            reason = f" (last failure: {task.reason.removeprefix(BEFORE)})"
        line = f"{_counts(service)}, {task.name} {_state(task.state)}{reason}"
        return f"{line}; {service.phase}" if service.phase else line
    return f"{_counts(service)}, {service.phase}" if service.phase else _counts(service)


def _summary(progress: Progress) -> str:
    number = len(progress.services)
    if not number:
        return "no service to wait for"
    counted = " or ".join(sorted({service.counted for service in progress.services}))
    names = progress.services[0].name if number == 1 else f"{number} services"
    counts = f"{progress.running} of {progress.wanted} tasks {counted}"
    return f"{names}: {counts}{_completed(progress.services)}"


def _state(state: TaskState.ValueType) -> str:
    return enum_value_name(TaskState.DESCRIPTOR, state)
