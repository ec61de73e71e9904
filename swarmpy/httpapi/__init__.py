"""What the Kubernetes and Docker API servers share: the HTTP server and account authentication."""
