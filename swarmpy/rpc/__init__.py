"""Communication between nodes: gRPC, the TLS cluster port, peer identity and error mapping."""
