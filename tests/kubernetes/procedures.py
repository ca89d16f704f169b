"""Procedures of docs/kubernetes-recovery.md that several tests follow."""

import re

from clients.manual.runbook import blocks
from clients.writer import connect

PAGE = "kubernetes-recovery.md"


def enter_maintenance(site):
    site.follow(blocks(PAGE, "Maintenance mode")[0])


def leave_maintenance(site):
    site.follow(blocks(PAGE, "Maintenance mode")[1])
    site.settle(3)


def continue_from(site, ordinal):
    """Continues from the volume of this pod, which takes the place of the manual's pod 2."""
    places = {"2": str(ordinal), str(ordinal): "2"}
    for block in blocks(PAGE, "Continue from one volume"):
        site.follow(re.sub(r"(?<=quorate-)\d", lambda found: places.get(found[0], found[0]), block))
    leave_maintenance(site)


def restore_online(site, options=""):
    """Deletes /app, and gets it back while the writer continues."""
    client = connect(site.context, f"{site.pods[0].address}:2181", **site.client_options)
    _, stat = client.create("/app/config", b"kept", makepath=True, include_data=True)
    client.delete("/app", recursive=True)
    (command,) = blocks(PAGE, "Restore online")
    site.follow(command.replace("14:01", f"{stat.czxid:#x} {options}"))
    client.sync("/app")
    assert client.get("/app/config")[0] == b"kept"
    client.stop()
