"""Deploys a Compose file unless that risks data: python deploy.py STACK FILE"""

import sys

from swarmpy import SyncClient
from swarmpy.errors import SwarmPyError

stack, file = sys.argv[1:]
try:
    with SyncClient.connect() as client:
        deployment = client.deploy_stack(stack, file)
        for change in deployment.changes:
            print(change.action, change.kind, change.name)
        outcome = client.wait_outcome(deployment)
except SwarmPyError as error:
    sys.exit(f"{error.message}; {error.remedy}")
print(f"revision {deployment.revision} {outcome.state}", outcome.message)
sys.exit(0 if outcome else 1)
