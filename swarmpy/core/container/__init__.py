"""Pure container logic: images, templates, projected files, probes and exit messages."""
