"""Quorate and ZooKeeper under the same conditions: `parity.<condition>`. docs/parity.md describes the method."""

from .conditions import bursts, disks, links, processes, trees

__all__ = ["bursts", "disks", "links", "processes", "trees"]
