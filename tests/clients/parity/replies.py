"""Every client library gets the right reply to each request through a long hold."""

import re
import time
from concurrent.futures import ThreadPoolExecutor

from .. import wire
from ..harness import Context, check, equal, test
from ..subject import Program
from .tools import WORK, drivers

SESSION_MS = 24_000
# The clients are idle for this long before the outage, so that they ping or come close to giving up during it.
IDLE_S = 6
# Longer than the third of the timeout after which a client pings, and shorter than the limit for locks.
OUTAGE_S = 9
# When the clients of each library send their first request, in seconds from the start of the outage.
DELAYS_S = (0.5, 4, 8.5)
NODE_EXISTS = re.compile(r"-110|node (already )?exists|NodeExists")
CONNECTION_LOSS = "-4"


def ask(client: Program, name: str, delay_s: float) -> list[str]:
    """Sends requests whose replies differ, so that a shifted reply shows."""
    time.sleep(delay_s)
    return [client.do(f"create {path} v p") for path in ("/taken", f"/{name}", "/taken")]


@test("failover.libraries", 1800, ci=False)
def libraries(context: Context) -> None:
    """the Java, C, Go, Node, Python and both Rust clients get the right reply to every request through a hold of 9 s"""
    commands = drivers(context) | {"rust-in-order": [str(WORK / "rust/debug/in_order")]}
    servers = context.ensemble(3, tickTime=2000, syncLimit=5, **{"quorate.failoverHold": 20_000})
    servers.start()
    leader = servers.leader()
    down, away = (server for server in servers.servers if server is not leader)
    with wire.Client(leader.client_port) as setup:
        equal(setup.call(wire.CREATE, wire.create("/taken", b"")).err, 0, "the result of a write")
    clients = {
        (f"{library}-{delay_s}", delay_s): Program(context, [*command, leader.address, str(SESSION_MS)], library)
        for library, command in commands.items()
        for delay_s in DELAYS_S
    }
    for client in clients.values():
        client.state("connected")
    for client in clients.values():
        check(NODE_EXISTS.search(client.do("create /taken v p")), "a request before the outage")
    time.sleep(IDLE_S)
    down.kill9()
    away.kill9()
    with ThreadPoolExecutor(len(clients)) as pool:
        asked = {name: pool.submit(ask, client, name, delay_s) for (name, delay_s), client in clients.items()}
        time.sleep(OUTAGE_S)
        away.start()
    held = 0
    for name, future in asked.items():
        first, second, third = answers = future.result()
        is_lost = [answer.split()[0] == CONNECTION_LOSS for answer in answers]
        is_created = second.split()[:2] in (["0"], ["0", f"/{name}"])
        is_right = [NODE_EXISTS.search(first), is_created, NODE_EXISTS.search(third)]
        check(all(lost or right for lost, right in zip(is_lost, is_right, strict=True)), f"{name} got {answers}")
        held += not any(is_lost)
        if any(is_lost):
            context.say(f"{name} gave its connection up")
    context.say(f"{held} of {len(clients)} clients kept their connections")
    check(2 * held > len(clients), "most clients lost their connections, so the hold was not tested")
