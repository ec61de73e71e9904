"""Lists the successful deployments, for the receivers that ask for them."""

from collections.abc import Iterator

from swarmpy.core.notifications.plan import DEPLOYED, Occurrence
from swarmpy.core.stack.git_source import title
from swarmpy.core.stack.origin import describe_origin
from swarmpy.pb.git_pb2 import COMMIT_STATE_SUCCEEDED, GitCommit
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED
from swarmpy.store.view import View


def deployments(view: View) -> Iterator[Occurrence]:
    for stack in view.stacks:
        name = stack.name
        rows = (x for one in view.git_sources.by("name", name) for x in one.commits[::-1])
        commits = [one for one in rows if not one.unchanged]
        by_revision = {one.revision: _describe(one) for one in commits}  # the first that had it
        texts = {  # Kubernetes manifests have no revision
            one.deployed_at_ms: _describe(one)
            for one in commits
            if one.state == COMMIT_STATE_SUCCEEDED and not one.revision
        }
        for row in view.stack_revisions.by("stack_id", stack.id):
            if row.outcome == REVISION_OUTCOME_SUCCEEDED:
                text = (
                    f"revision {row.number}{row.reason and f' ({row.reason})'} by {row.deployed_by}"
                )
                if row.HasField("origin"):
                    text += f" from {describe_origin(row.origin)}"
                texts[row.created_at_ms] = by_revision.get(row.number, text)
        for at_ms, text in sorted(texts.items()):
            yield Occurrence(
                0, HealthProblem(reason=DEPLOYED, kind="stack", name=name, cause=text), at_ms
            )


def _describe(commit: GitCommit) -> str:
    images = "".join(f", with a new {image}" for image in commit.moved_images)
    return title(commit) + (commit.author and f" by {commit.author}") + images
