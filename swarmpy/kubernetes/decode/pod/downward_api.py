"""The downward API: pod fields exposed as variables (`fieldRef`) or files (`downwardAPI`)."""

from swarmpy.core.model.kubernetes.pod_identity import (
    JOB_PREFIX,
    POD_INDEX_LABEL,
    REVISION_LABEL,
    TEMPLATE_HASH_LABEL,
)
from swarmpy.core.model.template_text import escape_template
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.kubernetes.pod_fields import (
    FIELDS,
)
from swarmpy.manifest.reader import Reader

COMPLETION_INDEX_IN_FILES = '{{env "JOB_COMPLETION_INDEX"}}'
CONTROLLER_LABELS = (
    POD_INDEX_LABEL,
    REVISION_LABEL,
    TEMPLATE_HASH_LABEL,
    *(prefix + key for prefix in ("", JOB_PREFIX) for key in ("job-name", "controller-uid")),
)
"""Labels that a pod gets when it is created. Templates see them among the service's labels."""


def read_field(section: Reader, scope: PodScope) -> str:
    """Return the value or template for a field reference."""
    section.text("apiVersion")
    path = section.text("fieldPath")
    section.done()
    if path == "metadata.namespace":
        return scope.namespace
    if path == "spec.serviceAccountName":
        return scope.account.name
    templates = FIELDS | {
        f"metadata.labels['{label}']": f'{{{{index .Service.Labels "{label}"}}}}'
        for label in CONTROLLER_LABELS
        if label not in scope.labels
    }
    if path in templates:
        return templates[path]
    for prefix, texts in (("labels", scope.labels), ("annotations", scope.annotations)):
        if path == f"metadata.{prefix}":
            return escape_template(
                "\n".join(f'{key}="{text}"' for key, text in sorted(texts.items()))
            )
        start = f"metadata.{prefix}['"
        if path.startswith(start) and path.endswith("']"):
            return escape_template(texts.get(path.removeprefix(start).removesuffix("']"), ""))
    plain = (field for field in FIELDS if "[" not in field)
    known = ", ".join([*plain, "metadata.namespace", "metadata.labels['NAME']"])
    section.error("fieldPath", f"found {path!r}", f"one of {known}")
    return ""
