"""The mesh router: a userspace TCP and UDP proxy for traffic that kernel rules do not carry."""

from swarmpy.dataplane.mesh.router import MeshRouter

__all__ = ["MeshRouter"]
