"""Work that goes on in a thread while a test disturbs the servers."""

import threading
from collections.abc import Callable

from .harness import PATIENCE_S, Context, until


class Background:
    """Calls `_run` in a thread, and passes what it raises on to the test. A subclass calls this constructor last."""

    def __init__(self, context: Context, name: str) -> None:
        self.name = name
        self.failure: BaseException | None = None
        self.stopping = threading.Event()
        self._thread = threading.Thread(target=self._guarded, name=name, daemon=True)
        context.cleanup(self.stopping.set)
        self._thread.start()

    def _run(self) -> None:
        """Does the work, and returns soon after `stopping` is set."""
        raise NotImplementedError

    def _guarded(self) -> None:
        try:
            self._run()
        except BaseException as failure:
            self.failure = failure

    def check(self) -> None:
        """Raises what the thread has raised."""
        if self.failure is not None:
            raise self.failure

    def until(self, what: str, probe: Callable[[], object], patience_s: float = PATIENCE_S) -> None:
        """Waits until `probe` returns something true, unless the thread fails first."""
        until(what, lambda: self.failure or probe(), patience_s)
        self.check()

    def stop(self) -> None:
        """Returns when the thread has finished its last step."""
        self.stopping.set()
        self.until(f"{self.name} to end", lambda: not self._thread.is_alive())
