"""The names and durations of faults, as scenario files spell them."""

import re

# The simulator checks them too, but only when the test runs.
KINDS = (
    *("drop-reply", "disconnect-client", "delay-client", "blackhole-client", "pause"),
    *("kill", "crash", "restart", "partition", "slow-link", "expire-session"),
)
UNITS_US = {"us": 1, "ms": 1000, "s": 1_000_000, "m": 60_000_000, "h": 3_600_000_000}


def parse_us(duration: object) -> int:
    """Parses a duration of a scenario file. Raises `ValueError`."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?) ?(us|ms|s|m|h)", str(duration))
    if match is None:
        raise ValueError(f'expected a duration such as "500ms" or "2s", not {duration!r}')
    return round(float(match[1]) * UNITS_US[match[2]])
