"""Drives kazoo. libraries.py describes the commands."""

import sys

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ZookeeperError
from kazoo.protocol.states import WatchedEvent

STATES = {KazooState.CONNECTED: "connected", KazooState.SUSPENDED: "disconnected", KazooState.LOST: "expired"}


def say(line: str) -> None:
    """Prints a line with one write, because several threads print."""
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def on_event(event: WatchedEvent) -> None:
    say(f"! {event.path}")


def main() -> None:
    client = KazooClient(sys.argv[1], int(sys.argv[2]) / 1000, connection_retry={"max_tries": -1, "max_delay": 1})
    client.add_listener(lambda state: say(f"* {STATES[state]}"))
    client.start(60)
    commands = {
        "create": lambda path, value, _mode: client.create(path, value.encode()),
        "set": lambda path, value, _version: client.set(path, value.encode()),
        "exists": lambda path, _watch: client.exists(path, on_event),
        "children": client.get_children,
    }
    for line in sys.stdin:
        name, *arguments = line.split()
        try:
            commands[name](*arguments)
            say("= 0")
        except ZookeeperError as error:
            say(f"= {error.code}")


if __name__ == "__main__":
    main()
