"""Write the golden files of format 1 for Git sources and stack variables. Never regenerate them."""

from pathlib import Path

from swarmpy.pb.git_pb2 import CommitState, GitSource
from swarmpy.pb.stack_variables_pb2 import StackVariables
from swarmpy.pb.transaction_pb2 import Changes

GOLDEN = Path(__file__).parent / "golden" / "git-source-1.pb"
_COMMIT = {
    "id": "1" * 40, "ref": "refs/heads/main", "subject": "Add web", "seen_at_ms": 1, "message": "m",
    "remedy": "r", "risks": ["risk"], "plan": ["+ service shop_web"], "deployed_at_ms": 2,
    "revision": 3, "spec_versions": {"shop_web": 4}, "waits_for_image": True,
}  # fmt: skip
SOURCE = GitSource(
    id="g1", version=7, format=1, stack_id="s1", name="shop", generation=2, paused=True,
    spec={"url": "u", "branch": "b", "tag": "t", "paths": ["p"], "profiles": ["f"],
          "interval_s": 5},
    secrets={
        "token": "t", "username": "u", "ssh_key": "k", "host_keys": "h", "variables": "A=b",
        "sops_key": "s", "files": {"a": b"b"},
    },
    owner={
        "name": "n", "is_administrator": True, "account_id": "a1", "impersonated_user": "i",
        "impersonated_groups": ["g"],
    },
    commits=[{**_COMMIT, "state": name} for name in CommitState.keys()[:8]],
    error="e", remedy="r", failing_since_ms=3, accepted_risks=["risk"],
    objects={"apps/Deployment/shop/web": 2}, dropped_objects=["/Service/shop/old"],
)  # fmt: skip
GOLDEN_VARIABLES = GOLDEN.with_name("stack-variables-1.pb")
VARIABLES = StackVariables(
    id="v1", version=7, format=1, name="shop", values={"EMPTY": "", "KEY": "$é\n'"}
)

if __name__ == "__main__":
    for path, changes in (
        (GOLDEN, Changes(git_source=[SOURCE])),
        (GOLDEN_VARIABLES, Changes(stack_variables=[VARIABLES])),
    ):
        if not path.exists():
            path.write_bytes(changes.SerializeToString(deterministic=True))
