"""The steps of `swarmpy stack env apply`: resolve and plan, confirm, and execute."""

from swarmpy import SyncClient
from swarmpy.cli.flags.base import WaitFlags
from swarmpy.cli.guard import Guard
from swarmpy.cli.output.changes import show_deployed
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.progress import undo_command, wait
from swarmpy.client.deploy.variable_deployments import plan_variables, read_running_stack
from swarmpy.manifest.load import load_running_stack
from swarmpy.pb.control_pb2 import DeployStackRequest
from swarmpy.rpc import call_warnings


def apply_variables(
    stack: str, request: DeployStackRequest, fail_on: str | None, guard: Guard, flags: WaitFlags
) -> None:
    """Raises as `Client.apply_stack_variables`, and as the wait for a deployment."""
    printer = FindingPrinter()
    with SyncClient.connect() as client, printer, call_warnings.reported_to(printer):
        sdk = client.client
        running = client.run(read_running_stack(sdk, stack))
        loaded = load_running_stack(running)
        deployment = client.run(
            plan_variables(sdk, running, loaded, request, fail_on=fail_on, on_finding=printer)
        )
        deployment.is_printed = printer.has_printed
        guard.confirm_deployment(deployment, printer)
        response = client.run(deployment.commit(flags.timeout))
        printer.flush()
        show_deployed(response.changes)
        wait(client, response, flags, "deployment", undo_command(response))
