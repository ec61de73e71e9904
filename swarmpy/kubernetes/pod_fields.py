"""How pod fields are represented in a task spec. Both decode/ and encode/ use this."""

COMPLETION_INDEX = "$(JOB_COMPLETION_INDEX)"
"""A job pod's completion index in a variable. Files use a template that reads the variable."""


FIELDS = {
    "metadata.name": "{{.Task.Hostname}}",
    "metadata.uid": "{{.Task.ID}}",
    **dict.fromkeys(
        (
            "metadata.annotations['batch.kubernetes.io/job-completion-index']",
            "metadata.labels['batch.kubernetes.io/job-completion-index']",
        ),
        COMPLETION_INDEX,
    ),
    "metadata.labels['statefulset.kubernetes.io/pod-name']": "{{.Task.Hostname}}",
    "spec.nodeName": "{{.Node.Hostname}}",
    "status.hostIP": "{{.Node.Address}}",
    "status.hostIPs": "{{.Node.Address}}",
    "status.podIP": "{{.Task.Address}}",
    "status.podIPs": "{{.Task.Address}}",
}
"""Field path -> the template that the pod's node expands."""
