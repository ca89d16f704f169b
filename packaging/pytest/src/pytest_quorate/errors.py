"""What the plugin raises and warns of."""

import pytest


class Abort(pytest.fail.Exception):  # type: ignore[name-defined,misc]
    """Ends a run. It is no `Exception`, so the application's handlers and retries do not catch it."""


class Stuck(Abort):
    """The application has not finished, although the faults ended long ago."""


class NotSimulated(Abort):
    """The application has used something that the simulator does not control, such as a socket."""


class SimulatorError(Abort):
    """The simulator has refused a request, or has ended. This says nothing about the application."""


class Rehearsed(BaseException):
    """Skips the rest of a test that has only run to show when its setup ends."""


class FaultError(Exception):
    """A fault that the test has asked for is not possible."""


class NoFaultWarning(pytest.PytestWarning):
    """A test has met no fault. It fails, unless a filter ignores this."""


class NondeterminismWarning(pytest.PytestWarning):
    """A test has passed, but two runs of one seed differed, so a failure would not replay."""
