"""Findings about a namespace's policies and a node's runtime."""

from swarmpy.core.findings.finding import note, warning

NAMESPACE_NESTED = warning(
    "NamespaceNested",
    "accounts in namespace '{parent}' may already use names that start with {object}_",
    "prefer a namespace name that does not start with {parent}_",
)
PORT_RESERVED = warning(
    "PortReserved",
    "{objects}: port {port} is reserved for {purpose_text}; it may not open on nodes that use it, "
    "and on the others the service gets its traffic",
)
STACK_LABEL_IGNORED = warning(
    "StackLabelIgnored",
    "{objects}: the label {label}={value} has no effect; the service stays in stack '{stack}'",
)
POD_SECURITY_WARNED = warning(
    "PodSecurityWarned", '{object} would violate PodSecurity "{level}:latest": {violations_text}'
)
RUN_AS_NON_ROOT_IGNORED = warning(
    "RunAsNonRootIgnored",
    "{objects}: runAsNonRoot without runAsUser has no effect: the image's user is checked only "
    "where the restricted level is enforced",
)
DEFAULT_LIMITS_APPLIED = note(
    "DefaultLimitsApplied",
    "the namespace's LimitRange sets default limits or reservations for {objects}",
    "see kubectl describe limitrange, or set deploy.resources",
)
RUNTIME_IGNORES_FIELDS = warning(
    "RuntimeIgnoresFields",
    "{kind} {object}: {fields_text}",
    meaning="A node's runtime ignores some of a workload's settings.",
)
