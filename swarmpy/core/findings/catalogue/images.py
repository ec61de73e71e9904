"""Findings about new images that start on existing data."""

from swarmpy.core.findings.finding import note, risk, warning

_STATE_POLICY = (
    "to decide for every deployment, set the service's pull_policy to always or to missing"
)
_KEEP_DIGESTS = "to keep the earlier image and deploy the rest, add --resolve-image changed"

TAG_MOVED = risk(
    "TagMoved",
    "the tag {image} has moved, so a new image will use the data of {objects}",
    _STATE_POLICY,
    instead=_KEEP_DIGESTS,
)
TAG_MOVED_SINCE_REMOVAL = risk(
    "TagMovedSinceRemoval",
    "the tag {image} has moved since {objects} was removed, so a new image will use its data",
    _STATE_POLICY,
    code="TagMoved",
    instead=_KEEP_DIGESTS,
)
TAG_MOVED_FOR_DOCKER = risk(
    "TagMovedForDocker",
    "the tag {image} has moved, so a new image will use the data of {objects}",
    "to keep the earlier image, name its digest, or deploy with --resolve-image changed",
    code="TagMoved",
)
DIGEST_KEPT = note(
    "DigestKept",
    "the tag {image} has moved, but the data of {objects} stays with its earlier image",
    "to upgrade, deploy with --resolve-image always",
)
MAJOR_VERSION_CHANGED = risk(
    "MajorVersionChanged",
    "{object} gets the image {image}, but its data is from PostgreSQL {previous}, and no other "
    "major version can open it",
    "keep version {previous}, or move the data to a new volume with pg_dumpall or pg_upgrade",
)
HIDDEN_IMAGE_FILES = warning(
    "HiddenImageFiles",
    "{object}: {reason_text}",
    "to run the image's files, have the entrypoint update them, as with npm ci; or remove that "
    "volume from the service and the Dockerfile, and accept the risk StartsEmpty",
    meaning="An anonymous volume still has the files of the image that first filled it.",
)
