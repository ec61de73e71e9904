"""The Kubernetes REST API, implemented on a SwarmPy client, for kubectl, helm and other tools."""
