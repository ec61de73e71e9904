"""A node's keys and certificate: key sources, key files, autolock and renewal."""
