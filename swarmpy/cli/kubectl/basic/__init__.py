"""kubectl verbs that create, read, edit and delete resources."""
