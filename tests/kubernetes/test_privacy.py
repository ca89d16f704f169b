"""With the chart's defaults, no stranger finds a secret."""

from clients.manual.passwords import can_take_over
from clients.manual.privacy import MARK, search
from clients.manual.runbook import blocks
from clients.writer import connect
from installation import LOGIN, admin


def test_strangers_find_no_secret(site):
    site.run(LOGIN.replace("super:secret", f"super:{MARK}-super"))
    site.install("--set backup.enabled=true")
    site.until("the pods", lambda: site.is_rolled_out(3))
    site.await_backup()

    def logs():
        return "".join(log.read_text() for log in site.directory.glob("*/log"))

    volumes = site.kubelet.directory / "volumes"
    search(f"{site.pods[0].address}:2181", [8080, 7000], volumes, logs, lambda: site.crash(1))
    assert any(MARK.encode() in file.read_bytes() for file in volumes.rglob("log.*")), "the files have no secret"


def test_a_rollback_is_prepared_in_a_pod(site):
    site.install()
    site.until("the pods", lambda: site.is_rolled_out(3))
    pod = site.pods[1]
    site.until("secret passwords", lambda: admin(pod, "condition").get("session_passwords") == "secret")
    session, _ = connect(site.context, f"{pod.address}:2181", timeout_s=6).client_id
    assert not can_take_over(2181, session, pod.address)
    site.follow(blocks("kubernetes.md", "Rolling back")[0])
    assert can_take_over(2181, session, pod.address)
