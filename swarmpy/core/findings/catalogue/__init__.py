"""Every code with its severity and its sentences, in one module for each topic."""
