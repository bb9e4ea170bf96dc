"""Measures one build beside other systems, and writes the figures into the manual."""
