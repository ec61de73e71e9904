"""Lets a stack follow a repository, and reports its newest commit: python follow.py STACK URL"""

import sys

from swarmpy import SyncClient

stack, url = sys.argv[1:]
with SyncClient.connect() as client:
    outcome = client.wait_outcome(client.follow_stack(stack, url, interval_s=30))
if commit := outcome.commit:
    print(f"{commit.subject}: {outcome.state}")
    for finding in outcome.findings:
        print(f"{finding.code}: {finding.message}")
    if outcome.state == "held":
        print(f"to deploy it: swarmpy stack follow {stack} --approve {commit.id}")
sys.exit(0 if outcome else 1)
