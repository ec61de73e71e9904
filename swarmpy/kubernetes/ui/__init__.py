"""A page that shows the swarm. It asks the API beside it, as kubectl does, for tables and logs."""
