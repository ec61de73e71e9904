"""The Raft transport: frame encoding and TLS links between managers."""
