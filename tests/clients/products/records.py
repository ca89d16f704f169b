"""A steady load of numbered records on a product, written by a driver that extends `programs/Records.java`."""

from collections.abc import Iterable

from ..harness import Context, equal
from .jvm import Driver, wait
from .process import Process

# So many new records show that the product works again. One could have been in flight before the failure.
PROGRESS = 5


class Records:
    """Starts the load, which goes on until the test ends."""

    def __init__(self, context: Context, driver: Driver, pause_ms: int = 200) -> None:
        self._context = context
        self._driver = driver
        wait("the product to accept the load", lambda: driver.attempt("start", pause_ms) is not None)

    @property
    def acknowledged(self) -> int:
        """The number of records that the product has acknowledged."""
        return int(self._driver.ask("acknowledged"))

    @property
    def failed(self) -> int:
        """The number of writes that ended with an error."""
        return int(self._driver.ask("failed"))

    def progress(self, step: str, processes: Iterable[Process]) -> None:
        """Waits for new acknowledged records. Fails if one of `processes` ends."""
        wanted = self.acknowledged + PROGRESS
        wait(f"new records ({step})", lambda: self.acknowledged >= wanted, processes)

    def verify(self, step: str, processes: Iterable[Process]) -> None:
        """Waits for new acknowledged records, and then reads back all that were ever acknowledged."""
        watched = list(processes)
        self.progress(step, watched)
        count = self.acknowledged
        # Only a read that fails is repeated. One that succeeds without a record has lost it.
        missing = wait(f"the records to be readable ({step})", lambda: self._driver.attempt("missing"), watched)
        equal(missing, "[]", f"lost records ({step})")
        self._context.say(f"  all {count} acknowledged records are there; {self.failed} writes failed")
