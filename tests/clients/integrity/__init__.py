"""Checksums between servers, and servers that check and repair their own files: `integrity.*`."""

from . import healthy, missing, rounds, versions

__all__ = ["healthy", "missing", "rounds", "versions"]
