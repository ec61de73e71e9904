"""kubectl verbs that manage nodes and report on the cluster."""
