"""`swarmpy kubectl`: kubectl's commands, run against the swarm.

With `alias kubectl='swarmpy kubectl'`, scripts written for kubectl run unchanged. Each verb is a
module of the same name in one of the subpackages; the modules in this package hold shared code.
"""

import os
import sys
from typing import Any

import typer

from swarmpy.cli.lazy import LazyGroup
from swarmpy.cli.output.messages import escaped_lines, message_of, write
from swarmpy.errors import SwarmPyError

VERBS = {
    "get": "Display one or more resources.",
    "describe": "Show details and events of resources.",
    "apply": "Create or update resources from manifests.",
    "diff": "Show what apply would change.",
    "create": "Create resources from manifests or flags.",
    "replace": "Replace existing resources from manifests.",
    "delete": "Delete resources by name, label selector or manifest.",
    "scale": "Set the number of replicas of a workload.",
    "run": "Run an image in a single pod.",
    "expose": "Create a Service for a workload or pod.",
    "autoscale": "Create an autoscaler for a deployment.",
    "patch": "Update fields of a resource.",
    "edit": "Edit a resource in your editor.",
    "rollout": "Manage rollouts: status, history, undo, pause, resume, restart.",
    "set": "Set the image, environment, resources or selector of a resource.",
    "label": "Add or remove labels.",
    "auth": "Inspect permissions and the current identity.",
    "annotate": "Add or remove annotations on workloads and Services.",
    "wait": "Wait until resources meet a condition or are deleted.",
    "top": "Display CPU and memory usage of pods and nodes.",
    "logs": "Print the logs of a container.",
    "exec": "Run a command in a container.",
    "attach": "Attach to a running container.",
    "cp": "Copy files and directories to or from a container.",
    "port-forward": "Forward local ports to a pod.",
    "proxy": "Serve the Kubernetes API on a local port.",
    "cordon": "Mark nodes as unschedulable.",
    "uncordon": "Mark nodes as schedulable.",
    "drain": "Evict all pods from nodes.",
    "taint": "Add or remove node taints.",
    "cluster-info": "Display the addresses of the managers.",
    "config": "Display the current swarm and namespace.",
    "version": "Print the client and server versions.",
    "explain": "List the supported fields of a resource type.",
    "api-resources": "List the supported resource types and their short names.",
}
GLOBAL_FLAGS = (
    "-n",
    "--namespace",
    "-v",
    "--v",
    "--request-timeout",
    "--context",
    "--as",
    "--as-group",
)
"""Flags that take a value and may also appear before the verb."""
VERB_GROUPS = frozenset({"auth", "rollout", "set", "top"})
"""Verbs with subcommands. The flags belong to the subcommand."""
STATUS_REASONS = {
    "NotFound": "NotFound",
    "AlreadyExists": "AlreadyExists",
    "Conflict": "Conflict",
    "PermissionDenied": "Forbidden",
}
"""Error class name -> the Kubernetes status reason that scripts match on."""


def _split_global_flags(args: list[str]) -> tuple[list[str], list[str]]:
    """Return the global flags at the start of `args`, and the remaining arguments."""
    end = 0
    while end < len(args) and args[end].startswith(GLOBAL_FLAGS):
        end += 2 if args[end] in GLOBAL_FLAGS else 1
    return args[:end], args[end:]


def with_flags_after_verb(args: list[str]) -> list[str]:
    """Move the global flags that precede a verb or its subcommand after them."""
    flags, rest = _split_global_flags(args)
    words = rest[:1]
    if words and words[0] in VERB_GROUPS:
        more, rest = _split_global_flags(rest[1:])
        flags, words = [*flags, *more], [*words, *rest[:1]]
    return [*words, *flags, *rest[1:]]


class KubectlGroup(LazyGroup):
    """The kubectl command group. As in kubectl, errors exit with code 1, or 2 for `diff`."""

    packages = (
        "swarmpy.cli.kubectl.basic",
        "swarmpy.cli.kubectl.deploy",
        "swarmpy.cli.kubectl.cluster",
        "swarmpy.cli.kubectl.debug",
    )
    summaries = VERBS

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Accept flags before the verb, as in `kubectl -n shop rollout status deploy/web`."""
        return super().parse_args(ctx, with_flags_after_verb(args))

    def invoke(self, ctx: Any) -> Any:
        try:
            return super().invoke(ctx)
        except typer.TyperException as error:
            error.exit_code = 1
            raise
        except SwarmPyError as error:
            if os.environ.get("SWARMPY_DEBUG"):
                raise
            reason = STATUS_REASONS.get(type(error).__name__)
            prefix = f"Error from server ({reason})" if reason else "error"
            for line in escaped_lines(message_of(error)):
                write(f"{prefix}: {line}\n", sys.stderr)
            if error.remedy:
                write("hint: " + "\n".join(escaped_lines(error.remedy)) + "\n", sys.stderr)
            is_diff = ctx.invoked_subcommand == "diff"
            raise typer.Exit(2 if is_diff else 1) from error


app = typer.Typer(
    cls=KubectlGroup, no_args_is_help=True, rich_markup_mode=None, pretty_exceptions_enable=False
)


@app.callback()
def top() -> None:
    """Manage the swarm with kubectl's commands. Each stack is a namespace.

    With alias kubectl='swarmpy kubectl', scripts written for kubectl run unchanged. The exit code
    is 0 on success and 1 on failure; exec returns the exit code of its command.
    """
