"""What a client finds out about a deployment by itself."""

from swarmpy.core.findings.finding import warning

IMAGES_NOT_BUILT = warning(
    "ImagesNotBuilt", "no image is built", "build and push them first, or call deploy_stack"
)
TAG_NOT_RESOLVED = warning(
    "TagNotResolved",
    "cannot resolve {objects}, so a service that already runs the tag keeps its digest: {detail}",
)
READ_ONLY_FILE_WRITTEN = warning(
    "ReadOnlyFileWritten",
    "{object} could not change {target}, because configs and secrets are read-only",
    "set its target to {target}.orig, and start the command or entrypoint with: "
    "cp -r {target}.orig {target}",
)
