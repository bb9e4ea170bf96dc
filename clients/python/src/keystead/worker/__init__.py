"""Runs tasks and SQL functions for a grid's peers: `Worker` within a program, or `python -m keystead.worker FILE`."""

from keystead.worker._remote import Worker

__all__ = ["Worker"]
