"""The gossip process, with its sockets and encryption, and the daemon's client for it."""
