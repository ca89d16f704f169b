"""Reconfiguration as client libraries and operators see it (docs/membership.md)."""

from . import changes, files, inherited, recovery, refusals  # noqa: F401
