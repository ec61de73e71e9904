"""Findings about the text of a Compose or Kubernetes file. Most objects are paths of keys."""

from functools import partial

from swarmpy.core.findings.finding import note, warning

UNSET_VARIABLE = warning("UnsetVariable", "{key}: variable {object} is not set")
IMAGE_KEPT = note(
    "ImageKept",
    "{service} keeps its image, so a change of {objects} does not reach that image",
    "to build or choose another, use swarmpy stack deploy",
)
SHARED_IMAGE_TAG = warning(
    "SharedImageTag",
    "the tag {image} names only the build of {service}; the different build of {objects} runs "
    "under another name",
    "give each build its own `image`, or none",
    meaning="Services with different builds have the same `image`. Each runs its own build.",
)
UNUSED_VARIABLE = warning(
    "UnusedVariable",
    "stack {stack} stores variables that its files do not use: {objects}",
    "list each under `environment`, or remove it: swarmpy stack env rm {stack} NAME",
)
INVALID_ENV_FILE = warning(
    "InvalidEnvFile", "{detail} (the file is ignored)", meaning="`.env` is invalid and is ignored."
)

# Each of these covers many keys, whose readers supply the detail.
_warning = partial(warning, message="{objects}: {detail}")
_note = partial(note, message="{objects}: {detail}")

NO_EFFECT = _warning("NoEffect", meaning="A key, option or object is ignored.")
NOT_AS_WRITTEN = _warning("NotAsWritten", meaning="A setting is adjusted, or applies only in part.")
POSSIBLE_TYPO = _warning("PossibleTypo", meaning="A name or value is valid, but looks unintended.")
DEFINED_TWICE = _warning("DefinedTwice", meaning="Two definitions have the same name.")
PORT_IGNORED = _warning("PortIgnored", meaning="A port of the file cannot be published.")
MOUNT_NOT_SHARED = _warning("MountNotShared", meaning="A container lacks another one's volume.")
TRAEFIK_LABEL = _warning("TraefikLabel", meaning="A Traefik label is ignored or adjusted.")
TRAEFIK_ROUTER_OMITTED = _warning(
    "TraefikRouterOmitted",
    meaning="A Traefik label prevents a route, so its requests are not served.",
)
INACTIVE_PROFILE = _note("InactiveProfile", meaning="A service's profile is not active.")
CRON_RUNS_IN_UTC = _note(
    "CronRunsInUtc", meaning="A cron job sets `TZ`, but its schedule has no time zone."
)
UPDATE_ORDER = _note(
    "UpdateOrder", meaning="Whether the updates of a built service start or stop first, and why."
)
CONTENT_KEPT = _note("ContentKept", meaning="A config or secret keeps its deployed content.")
SOURCE_NOT_STORED = _note("SourceNotStored", meaning="The stack does not store the file's text.")
PRIVILEGED = _note("Privileged", meaning="A container has root access to its node.")
SHARED_TASK = _note("SharedTask", meaning="A service runs inside the tasks of another one.")
