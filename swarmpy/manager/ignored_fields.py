"""Warns the caller of a write about fields that a node's runtime would ignore."""

from swarmpy.core.auth.pod_security import runs_host_processes
from swarmpy.core.container.unsupported import RUNTIMES, runtime_of
from swarmpy.core.findings.catalogue.admission import RUNTIME_IGNORES_FIELDS
from swarmpy.core.model.references import task_spec
from swarmpy.core.orchestrator.eviction import is_eligible_node
from swarmpy.manager.auth.pod_security import task_template
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.table import Table
from swarmpy.store.transaction import Transaction


def warn_of_ignored_fields(tx: Transaction, nodes: Table[Node]) -> None:
    """Check each service and cron job whose task template is new or changed.

    `nodes` must not be read through the transaction, or it would conflict with every node update.
    """
    for kind, table in (("service", "services"), ("cron job", "cron_jobs")):
        for old, row in tx.table(table).written():
            spec = task_spec(row)
            if old is not None and _is_same_template(task_spec(old), spec):
                continue
            for unsupported in RUNTIMES:
                if not unsupported.fields_in(spec):
                    continue
                candidates = [
                    node
                    for node in nodes
                    if runtime_of(node) == unsupported.runtime
                    and not (row.pod_security and runs_host_processes(node))
                    and is_eligible_node(spec, node)
                ]
                if candidates:
                    warn(
                        RUNTIME_IGNORES_FIELDS(
                            row.spec.name,
                            runtime=unsupported.runtime,
                            kind=kind,
                            fields_text=unsupported.warning_for(spec, candidates),
                        )
                    )


def _is_same_template(old: TaskSpec, new: TaskSpec) -> bool:
    return old == new or task_template(old) == task_template(new)
