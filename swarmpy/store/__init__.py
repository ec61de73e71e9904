"""The replicated cluster state, through which API handlers and controllers communicate."""
