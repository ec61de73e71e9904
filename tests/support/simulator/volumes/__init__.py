"""The part of the cluster simulation that checks which data tasks find in their volumes."""
