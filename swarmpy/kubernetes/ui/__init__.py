"""The web UI: a page that gets tables and logs from the Kubernetes API, as kubectl does."""
