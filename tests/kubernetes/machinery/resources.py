"""Lists the kinds in the bundled schema."""

from swarmpy.kubernetes.machinery.schema import Resource, _data, find_resource


def builtin_resources() -> list[Resource]:
    """Return all built-in kinds, including those in versions that Kubernetes has removed."""
    return [one for key in _data()["kinds"] if (one := find_resource(*key.split()))]
