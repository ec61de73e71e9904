"""Store queries and updates that API handlers, controllers and the dispatcher share."""
