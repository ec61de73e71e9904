"""Lists services with their task counts."""

from dataclasses import dataclass

from swarmpy import SyncClient
from swarmpy.cli.flags.base import (
    ListFlags,
    WaitFlags,
)
from swarmpy.cli.flags.ports import format_ports
from swarmpy.cli.output import render, time
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.service import (
    desired_replicas,
    is_job,
    phase,
    recorded_job_status,
    runs_to_completion,
    update_pause_reason,
)
from swarmpy.pb.control_pb2 import ListServicesResponse, ServiceTally, SetStoppedResponse
from swarmpy.pb.objects_pb2 import JOB_STATE_FAILED, Service


@dataclass(frozen=True, slots=True)
class _Row:
    service: Service
    tally: ServiceTally


def _replicas(row: _Row) -> str:
    tally = row.tally
    if phase(row.service).is_stopped:
        return f"{tally.running}/{desired_replicas(row.service) or tally.wanted} (stopped)"
    if not is_job(row.service):
        paused = " (updates paused)" if update_pause_reason(row.service) else ""
        if tally.completed and not tally.wanted:
            return f"{tally.completed}/{tally.completed} completed{paused}"
        if runs_to_completion(row.service):
            total = tally.completed + tally.wanted
            return f"{tally.completed}/{total} completed, {tally.running} running{paused}"
        completed = f", {tally.completed} completed" if tally.completed else ""
        return f"{tally.running}/{tally.wanted}{completed}{paused}"
    is_failed = recorded_job_status(row.service).state == JOB_STATE_FAILED
    state = "failed" if is_failed else f"{tally.running} running"
    return f"{tally.completed}/{tally.wanted} completed, {state}"


_COLUMNS: Columns[_Row] = {
    "ID": lambda row: row.service.id,
    "NAME": lambda row: row.service.spec.name,
    "MODE": lambda row: str(row.service.spec.WhichOneof("mode")).replace("_", "-"),
    "REPLICAS": _replicas,
    "IMAGE": lambda row: ", ".join(
        container.image for container in row.service.spec.task.containers
    ),
    "PORTS": lambda row: format_ports(row.service.ports, row.service.loopback_ports),
    "AGE": lambda row: time.age(row.service.created_at_ms),
}


def show_services(response: ListServicesResponse, flags: ListFlags) -> None:
    """Print services with their running and desired task counts."""
    tallies = {tally.service_id: tally for tally in response.tallies}
    rows = [
        _Row(service, tallies[service.id])
        for service in sorted(response.services, key=lambda service: service.spec.name)
    ]
    render.listing(
        rows,
        _COLUMNS,
        lambda row: row.service.id,
        flags,
        lambda row: {
            **plain(row.service),
            "running": row.tally.running,
            "wanted": row.tally.wanted,
            "completed": row.tally.completed,
        },
    )


def report_and_wait(client: SyncClient, response: SetStoppedResponse, flags: WaitFlags) -> None:
    """Print what a stop or a start is about, and wait until it has finished."""
    for name in sorted((*(row.spec.name for row in response.services), *response.cron_jobs)):
        render.echo(name)
    wait(client, response, flags, "operation")
