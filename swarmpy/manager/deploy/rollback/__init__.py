"""The parts of an automatic rollback that read and write the store."""
