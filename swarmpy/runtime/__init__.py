"""Container runtimes: the Docker Engine, or host processes on nodes without an engine."""
