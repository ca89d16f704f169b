"""Reconfiguration as client libraries and operators see it (docs/membership.md)."""

from . import changes, commands, files, inherited, recovery, refusals, steps  # noqa: F401
