"""BookKeeper with three bookies. The ensemble numbers its ledgers, stores their metadata and elects its auditor."""

from ..ensemble import free_port
from ..harness import Context, check, equal, test
from . import faults
from .jvm import Driver, Jvm, wait, write_properties
from .process import Process
from .records import Records

ARTIFACT = "org.apache.bookkeeper:bookkeeper-server:4.18.2"
LIMIT_S = 3000


def start_bookie(jvm: Jvm, number: int, metadata: str) -> tuple[str, Process]:
    """Starts a bookie that also takes part in automatic recovery, and returns its id and its process."""
    home, port = jvm.context.directory / f"bookie{number}", free_port()
    settings = {
        "metadataServiceUri": metadata,
        "zkTimeout": 30_000,
        "bookiePort": port,
        "advertisedAddress": "127.0.0.1",
        "listeningInterface": "lo",
        "allowLoopback": "true",
        "journalDirectories": home / "journal",
        "ledgerDirectories": home / "ledgers",
        "ledgerStorageClass": "org.apache.bookkeeper.bookie.SortedLedgerStorage",
        "journalPreAllocSizeMB": 1,
        "diskUsageThreshold": 0.999,
        "diskUsageWarnThreshold": 0.998,
        "autoRecoveryDaemonEnabled": "true",
        "openLedgerRereplicationGracePeriod": 5000,
        # The garbage collector deletes every ledger that the ensemble does not list, so it should run often.
        "gcWaitTime": 5000,
    }
    file = write_properties(home / "bookie.conf", settings)
    return f"127.0.0.1:{port}", jvm.start(f"bookie {number}", "org.apache.bookkeeper.server.Main", "-c", file)


@test("products.bookkeeper", LIMIT_S, on_request=True)
def failures(context: Context) -> None:
    """no ledger is lost or numbered twice through ensemble failures; a killed auditor's ledgers are replicated again"""
    jvm = Jvm.from_maven(context, "bookkeeper", ARTIFACT, options=["-Dlog4j2.level=INFO"])
    jvm.compile("Records.java", "BookKeeperDriver.java")
    servers = faults.start_ensemble(context)
    metadata = f"zk+hierarchical://{servers.hosts.replace(',', ';')}/ledgers"
    driver = Driver(jvm, "BookKeeperDriver", metadata)
    driver.ask("format")
    bookies = dict(start_bookie(jvm, number, metadata) for number in (1, 2, 3))

    def await_members() -> str:
        wanted = ",".join(sorted(bookies))
        wait(f"the bookies to be {wanted}", lambda: driver.attempt("bookies") == wanted, bookies.values())
        return wait("an auditor", lambda: (name := driver.attempt("auditor")) in bookies and name, bookies.values())

    def healthy(step: str) -> None:
        equal(await_members(), auditor, f"the auditor ({step})")
        records.verify(step, bookies.values())
        equal(driver.ask("repeated"), "[]", f"ledger ids that were given out twice ({step})")

    auditor = await_members()
    records = Records(context, driver, pause_ms=400)
    healthy("the start")
    faults.ensemble_faults(servers, healthy)

    name, victim = auditor, bookies.pop(auditor)
    stored = int(driver.ask("ledgers-on", name))
    check(stored > 0, f"{victim} has no ledger to lose")
    victim.kill9()
    context.say(f"killed {victim}, the auditor, which has {stored} ledgers")
    auditor = await_members()
    wait("its ledgers to be replicated again", lambda: driver.attempt("ledgers-on", name) == "0", bookies.values())
    context.say(f"{bookies[auditor]} is the auditor, and no ledger depends on {victim}")
    healthy(f"killed {victim}")
    victim.start()
    bookies[name] = victim
    context.say(f"started {victim}")
    healthy(f"started {victim}")
