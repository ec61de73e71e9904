"""Findings about a namespace's policies and a node's runtime."""

from swarmpy.core.findings.finding import note, risk, warning

NAMESPACE_NESTED = warning(
    "NamespaceNested",
    "accounts in namespace '{parent}' may already use names that start with {object}_",
    "prefer a namespace name that does not start with {parent}_",
)
EARLIER_DATA_SET_ASIDE = warning(
    "EarlierDataSetAside",
    "the members of {object} do not get what an earlier namespace of that name has left: "
    "{data_text}",
    "if they are to continue with it: swarmpy stack hand-over {object}",
)
EARLIER_DATA_WITHHELD = risk(
    "EarlierDataWithheld",
    "{objects} would start empty, because the data of that name belongs to an earlier namespace",
    "to continue with it, ask a cluster administrator to run: swarmpy stack hand-over {stack}",
    code="StartsEmpty",
)
LEFTOVERS_GET_MEMBER = risk(
    "LeftoversGetMember",
    "the first member of {object} gets what its removed stack has left: {data_text}",
    "only `swarmpy user add` can accept that; to prevent it, first run: {command_text}",
    code="LessProtection",
)
EARLIER_VOLUME_UNUSED = warning(
    "EarlierVolumeUnused",
    "volume {object} keeps that name and is not mounted, because {name} has new data",
    "to use it, mount a volume with `external: true` and `name: {object}`",
)
DIRECTORY_NOT_HANDED_OVER = warning(
    "DirectoryNotHandedOver",
    "{objects} cannot be mounted, because the namespace uses the project directory {root}",
    "copy the files that it needs on their node",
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
