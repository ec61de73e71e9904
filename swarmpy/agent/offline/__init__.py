"""What a node serves and starts before it has reached a leader."""
