"""Runs the files of the built image as a container, with bubblewrap."""

import json
import os
import signal
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from control_plane import sh


@dataclass
class Specification:
    """A container of a pod, with its references resolved."""

    # The layers of the root file system, the top one first.
    layers: list[Path]
    command: list[str]
    environment: dict[str, str]
    # The source, the target, and whether the mount is read-only.
    mounts: list[tuple[Path, str, bool]]
    network: str
    host_name: str
    user: int
    group: int
    read_only: bool


class Container:
    """One run of a container. Its command is the first process of a process namespace, as under a real runtime."""

    def __init__(self, spec: Specification, directory: Path, log: Path):
        self.spec, self.root = spec, directory / "root"
        layers = ":".join(map(str, spec.layers))
        directory.mkdir()
        sh(f"mkdir root up work; mount -t overlay none -o lowerdir={layers},upperdir=up,workdir=work root", directory)
        reader, writer = os.pipe()
        words = f"""nsenter --net=/run/netns/{spec.network} bwrap --info-fd {writer} --unshare-pid --as-pid-1
            --unshare-uts --hostname {spec.host_name} --bind {self.root} / --proc /proc --dev /dev --chdir /""".split()
        for source, target, read_only in sorted(spec.mounts, key=lambda mount: mount[1]):
            # bubblewrap cannot follow the image's link from /var/run to /run.
            target = target.replace("/var/run/", "/run/")
            words += ["--dir", os.path.dirname(target), "--ro-bind" if read_only else "--bind", str(source), target]
        words += ["--remount-ro", "/"] if spec.read_only else []
        with log.open("a") as out:
            self.process = subprocess.Popen(
                words + self._as_user(spec.command), stdin=subprocess.DEVNULL, stdout=out, stderr=out, pass_fds=[writer]
            )
        os.close(writer)
        with open(reader) as info:
            self.pid = json.load(info)["child-pid"]

    def _as_user(self, command):
        identity = f"/usr/bin/setpriv --reuid {self.spec.user} --regid {self.spec.group} --clear-groups --no-new-privs"
        variables = [f"{name}={value}" for name, value in self.spec.environment.items()]
        return [*identity.split(), "/usr/bin/env", "-i", *variables, *command]

    def enter(self, command):
        """Returns the words that run a command in the container."""
        return ["nsenter", f"--target={self.pid}", "--mount", "--uts", "--net", "--pid", *self._as_user(command)]

    def spawn(self, command):
        """Starts another process in the container, which ends with the container at the latest."""
        return subprocess.Popen(
            self.enter(command), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def is_running(self):
        return self.process.poll() is None

    def send(self, number):
        with suppress(ProcessLookupError):
            if self.is_running():
                os.kill(self.pid, number)

    def remove(self):
        """Kills the container if it still runs, and returns its exit code."""
        self.send(signal.SIGKILL)
        code = self.process.wait()
        sh(f"umount --lazy {self.root}")
        return code
