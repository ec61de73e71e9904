"""Runs each matching branch as its own stack: python previews.py PREFIX URL 'feature/*'

Run it regularly. When a branch is deleted, this removes its stack and that stack's data.
"""

import hashlib
import os
import re
import subprocess
import sys
from fnmatch import fnmatchcase

from swarmpy import SyncClient
from swarmpy.errors import SwarmPyError
from swarmpy.pb.git_pb2 import GitSecrets, GitSource

prefix, url, pattern = sys.argv[1:]


def stack_name(branch: str) -> str:
    """Return a name that fits into a hostname. The hash tells fix/a and fix-a apart."""
    words = re.sub(r"[^a-z0-9]+", "-", branch.lower())[:20]
    return f"{prefix}-{words}-{hashlib.sha256(branch.encode()).hexdigest()[:6]}"


def is_preview(source: GitSource) -> bool:
    is_marked = "PREVIEW_NAME" in source.stored_variables
    return is_marked and source.spec.url == url and source.name == stack_name(source.spec.branch)


# If the repository cannot be read, this raises, and nothing is removed.
heads = subprocess.check_output(["git", "ls-remote", "--heads", "--", url], text=True)
branches = re.findall(r"\trefs/heads/(.+)", heads)
exit_code = 0
with SyncClient.connect() as client:
    for source in client.git_sources():
        if is_preview(source) and source.spec.branch not in branches:
            client.remove_stack(source.name, volumes=True)
            print(f"removed {source.name}")
    existing = {row.stack.name for row in client.stacks()}
    for branch in branches:
        name = stack_name(branch)
        if name in existing or not fnmatchcase(branch, pattern):
            continue
        secrets = GitSecrets(token=os.environ.get("GIT_TOKEN"), variables=f"PREVIEW_NAME={name}")
        try:
            client.follow_stack(name, url, secrets, branch=branch)
            print(f"{name} follows {branch}")
        except SwarmPyError as error:
            print(f"{branch}: {error.message}; {error.remedy}", file=sys.stderr)
            exit_code = 1
sys.exit(exit_code)
