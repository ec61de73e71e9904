"""Deploys a file as the SDK's manual does: FILE STACK REASON [PROFILE] [--resolve] [--accept=X]."""

import os
import sys
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.cli.output.findings import show_finding
from swarmpy.errors import SwarmPyError
from swarmpy.manifest.load import load_stack
from swarmpy.rpc.call_warnings import reported_to


def show(finding):
    if not finding.verbose:
        show_finding(finding)


def main(file, stack, reason, *more):
    profiles = [word for word in more if not word.startswith("--")]
    accept = [word.removeprefix("--accept=") for word in more if word.startswith("--accept=")]
    mode = "always" if "--resolve" in more else "never"
    try:
        loaded = load_stack([Path(file)], name=stack, environment=os.environ, profiles=profiles)
        with SyncClient.connect() as client:
            response = client.deploy_loaded(
                loaded, reason=reason, resolve_image=mode, accept=accept, on_finding=show
            )
            for change in response.changes:
                print(change.action, change.kind, change.name)
            with reported_to(show):
                client.wait_done(response, timeout_s=240)
    except SwarmPyError as error:
        print("error:", error.message, file=sys.stderr)
        print("hint:", error.remedy, file=sys.stderr)
        sys.exit(error.exit_code)


if __name__ == "__main__":
    main(*sys.argv[1:])
