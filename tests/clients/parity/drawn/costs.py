"""What a run cost its clients, and the rule for which of two runs was worse."""

from dataclasses import dataclass

# Two figures differ if they are further apart than an amount plus a share of the larger one.
TOLERANCES = {
    "lost_sessions": (0, 0),
    "errors": (0, 0.5),
    "closed_connections": (0, 0.25),
    # The number depends on how long the watcher happens to sleep before it reconnects.
    "lost_events": (2, 0.75),
    # A client sleeps for up to a second before each attempt to connect.
    "longest_pause_ms": (1000, 0.25),
    # Sessions expire at the next tick, and the player looks twice a second.
    "removed_ms": (3000, 0),
    "leader_changes": (0, 0),
}


@dataclass(frozen=True)
class Costs:
    """The figures of `twins` in the simulator's JSON."""

    lost_sessions: int
    errors: int
    closed_connections: int
    lost_events: int
    longest_pause_ms: int
    removed_ms: dict[str, int]
    leader_changes: int


@dataclass(frozen=True)
class Difference:
    figure: str
    first: int
    second: int


def differences(first: Costs, second: Costs, end_ms: int) -> list[Difference]:
    """Returns the figures that differ, the gravest first. A znode that stayed counts as removed at the end."""
    found = []
    for name, (amount, share) in TOLERANCES.items():
        ours, theirs = getattr(first, name), getattr(second, name)
        if isinstance(ours, dict):
            pairs = [(f"{name} {path}", ours.get(path, end_ms), theirs.get(path, end_ms)) for path in ours | theirs]
        else:
            pairs = [(name, ours, theirs)]
        found += [Difference(label, a, b) for label, a, b in sorted(pairs) if abs(a - b) > amount + share * max(a, b)]
    return found


def worse(quorate: Costs, zookeeper: Costs, end_ms: int) -> tuple[str, str]:
    """Returns the worse server and the figure that decides. Clients do not feel a change of leader as such."""
    for difference in differences(quorate, zookeeper, end_ms):
        if difference.figure != "leader_changes":
            return "Quorate" if difference.first > difference.second else "ZooKeeper", difference.figure
    return "neither", ""
