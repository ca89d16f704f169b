"""Quorate and ZooKeeper under the same conditions: `parity.<condition>`. docs/parity.md describes the method."""

from . import replies
from .conditions import bursts, disks, links, names, processes, trees

__all__ = ["bursts", "disks", "links", "names", "processes", "replies", "trees"]
