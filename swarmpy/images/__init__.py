"""The formats of container images, for the SDK and the nodes."""
