"""The traffic process, which serves DNS, the ingress and the userspace proxy without a daemon."""
