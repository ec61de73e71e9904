"""Background tasks for certificates: CA rotation, and route certificates from the CA or ACME."""
