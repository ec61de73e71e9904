"""kubectl verbs for troubleshooting: details, logs, permissions and access to containers."""
