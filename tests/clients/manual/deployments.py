"""Three hosts in each of the deployments that the manual offers, for the table of procedures."""

import os
from collections.abc import Iterable
from dataclasses import dataclass

from ..harness import Context, until
from ..reconfig.stage import SUPER, digest
from .hosts import Host, hosts, lines
from .runbook import blocks, execute

LINES, RECONFIG, JOIN = DEPLOYMENTS = ("lines", "reconfig", "join")


def write_join_config(host: Host, listed: Iterable[Host]) -> None:
    """Writes the zoo.cfg of docs/deploying.md, with this list."""
    config, *_ = blocks("deploying.md", "Without certificates")
    # All hosts share the loopback address, so their ports differ.
    admin_ports = ",".join(f"{each.sid}=127.0.0.1:{each.admin_port}" for each in host.site)
    entries = ",".join(f"127.0.0.1:{each.quorum_port}:{each.election_port}" for each in listed)
    config = host.translate(config).replace("super:HASH", digest(SUPER)).replace("10.0.0.1,10.0.0.2,10.0.0.3", entries)
    config = config.replace("=8080", f"={host.admin_port}").replace("=2181", f"={host.client_port}")
    host.cfg.write_text(
        f"{config}admin.serverAddress=127.0.0.1\nquorate.console.servers={admin_ports}\n"
        f"clientPortAddress=127.0.0.1\nquorate.join.id={host.sid}\n"
    )


@dataclass
class Site:
    """Three hosts, and how their members are configured."""

    context: Context
    deployment: str
    hosts: list[Host]

    def configure(self, host: Host) -> None:
        """Writes the zoo.cfg of a host, with the present addresses of all three."""
        if self.deployment == JOIN:
            write_join_config(host, self.hosts)
        else:
            host.write_config(("reconfigEnabled=true\n" if self.deployment == RECONFIG else "") + lines(3))

    def start(self) -> None:
        """Starts the servers that are stopped, and waits until all serve."""
        for host in self.hosts:
            if host.process is None:
                host.start()
        until("the servers to serve", lambda: all(host.serves() for host in self.hosts))

    def run(self, script: str, host: Host | None = None) -> None:
        """Runs commands of the manual on a host, with the variables of docs/backup.md."""
        host = host or self.hosts[0]
        admins = ",".join(f"127.0.0.1:{each.admin_port}" for each in self.hosts)
        servers = ",".join(each.address for each in self.hosts)
        variables = f"ADMIN={admins} SERVERS={servers} BACKUP={self.context.directory}/backup DATADIR={host.data}\n"

        def quorate(arguments: list[str]) -> int:
            asks = arguments[:2] == ["members", "resolve"] or (arguments[0] == "restore" and "--server" in arguments)
            command = [str(host.binary), *arguments, *(["--yes"] if asks else [])]
            return execute(self.context, command, os.environ | {"QUORATE_LOGIN": SUPER})

        script = script.replace("zk1:8080,zk2:8080,zk3:8080", admins).replace("zk1:8080", admins)
        host.shell(variables + script, quorate)


def deployed(context: Context, deployment: str) -> Site:
    """Returns three servers that serve."""
    site = Site(context, deployment, hosts(context, 3))
    for host in site.hosts:
        site.configure(host)
    site.start()
    return site
