"""Assembles the dashboard for the managers, the ingress and the loopback interface."""
