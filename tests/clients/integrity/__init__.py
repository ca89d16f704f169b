"""Checksums between servers, and servers that check and repair their own files: `integrity.*`."""

from . import healthy, logs, missing, restores, rounds, versions

__all__ = ["healthy", "logs", "missing", "restores", "rounds", "versions"]
