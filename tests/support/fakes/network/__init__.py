"""An in-memory network, with Raft's peers and gRPC on it."""
