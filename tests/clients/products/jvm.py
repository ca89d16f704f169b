"""Products that run on the JVM: their class paths, their processes, and the small programs that drive them."""

import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from .. import maven
from ..ensemble import free_port
from ..harness import Context, Failure, check, until
from .packages import run
from .process import Process

# Several JVMs start at once on a small machine. This bounds a hang and says nothing about speed.
PATIENCE_S = 300.0

PROGRAMS = Path(__file__).parent / "programs"

# These options favour a quick start and little memory over peak speed.
OPTIONS = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-Xshare:auto",
    "-XX:-UsePerfData",
    "-Djava.net.preferIPv4Stack=true",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
)


def wait[T](what: str, probe: Callable[[], T], processes: Iterable[Process] = ()) -> T:
    """Polls `probe` twice a second until it returns something true. Fails at once if one of `processes` ends."""
    watched = list(processes)

    def checked() -> T:
        for process in watched:
            process.check_running()
        return probe()

    return until(what, checked, PATIENCE_S, interval_s=0.5)


def write_properties(path: Path, settings: Mapping[str, object]) -> Path:
    """Writes a Java properties file and returns its path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


class Jvm:
    """A class path and the options that all processes of one product share."""

    def __init__(self, context: Context, classpath: str, options: Sequence[str] = ()) -> None:
        self.context = context
        self.classpath = classpath
        self.options = list(options)

    @classmethod
    def from_maven(
        cls, context: Context, name: str, *artifacts: str, exclude: tuple[str, ...] = (), options: Sequence[str] = ()
    ) -> Jvm:
        """Resolves the artifacts with `maven.classpath`, which downloads them on first use."""
        context.say(f"resolves {artifacts[0]} with Maven")
        return cls(context, maven.classpath(name, *artifacts, exclude=exclude), options)

    def compile(self, *sources: str) -> None:
        """Compiles files of `programs/`, with `Commands.java`, and puts them first on the class path."""
        classes = self.context.directory / "classes"
        classes.mkdir(parents=True, exist_ok=True)
        quick = ["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none", "-nowarn"]
        files = [PROGRAMS / source for source in ("Commands.java", *sources)]
        run("javac", *quick, "-cp", self.classpath, "-d", classes, *files)
        self.classpath = f"{classes}:{self.classpath}"

    def command(self, main: str, *arguments: object, heap_mb: int = 256, options: Sequence[str] = ()) -> list[str]:
        """Returns the command that runs a class. Its temporary files stay in the test's directory."""
        temporary = self.context.directory / "tmp"
        temporary.mkdir(parents=True, exist_ok=True)
        flags = [*OPTIONS, f"-Xmx{heap_mb}m", f"-Djava.io.tmpdir={temporary}", *self.options, *options]
        return ["java", *flags, "-cp", self.classpath, main, *map(str, arguments)]

    def start(
        self,
        name: str,
        main: str,
        *arguments: object,
        heap_mb: int = 256,
        options: Sequence[str] = (),
        environment: dict[str, str] | None = None,
    ) -> Process:
        """Starts a class as a process that ends with the test."""
        command = self.command(main, *arguments, heap_mb=heap_mb, options=options)
        return Process(self.context, name, command, environment=environment)

    def run(self, main: str, *arguments: object, heap_mb: int = 256, options: Sequence[str] = ()) -> str:
        """Runs a class that must succeed, and returns what it printed."""
        done = subprocess.run(
            self.command(main, *arguments, heap_mb=heap_mb, options=options),
            cwd=self.context.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )
        check(done.returncode == 0, f"{main} ended with code {done.returncode}:\n{done.stdout[-4000:]}")
        return done.stdout


class Driver:
    """A long-lived client of a product, which answers commands through `programs/Commands.java`."""

    def __init__(
        self, jvm: Jvm, main: str, *arguments: object, name: str = "driver", options: Sequence[str] = ()
    ) -> None:
        self._port = free_port()
        self.process = jvm.start(name, main, *arguments, options=[f"-Dcommands.port={self._port}", *options])

    def ask(self, *words: object) -> str:
        """Sends a command and returns its answer. An exception in the driver fails the test."""
        succeeded, answer = self._exchange(words)
        check(succeeded, f"{self.process}: `{' '.join(map(str, words))}` failed: {answer}")
        return answer

    def attempt(self, *words: object) -> str | None:
        """Like `ask`, but returns None after an exception in the driver, whose log has the stack trace."""
        succeeded, answer = self._exchange(words)
        return answer if succeeded else None

    def _exchange(self, words: Sequence[object]) -> tuple[bool, str]:
        with wait(f"{self.process} to listen", self._connect, [self.process]) as link:
            link.sendall("\t".join(map(str, words)).encode() + b"\n")
            try:
                with link.makefile(encoding="utf-8") as reply:
                    status, _, answer = reply.read().partition("\n")
            except OSError as error:
                raise Failure(f"{self.process} did not answer `{words[0]}`: {error}") from None
        return status == "ok", answer

    def _connect(self) -> socket.socket | None:
        try:
            return socket.create_connection(("127.0.0.1", self._port), timeout=PATIENCE_S)
        except ConnectionRefusedError:
            return None
