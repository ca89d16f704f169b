"""tooz's groups and locks, with the thread of its heartbeat."""

import contextlib

import pytest
from tooz import ToozError, coordination


@pytest.mark.quorate(faults_from="start_faults")
def test_members_take_turns_and_stay_in_their_group(sim):
    def join(number):
        member = coordination.get_coordinator("kazoo://zookeeper:2181?timeout=4", b"member-%d" % number)
        member.start(start_heart=True)
        member.join_group_create(b"group")
        return member

    def work(member):
        for _ in range(3):
            with contextlib.suppress(ToozError), member.get_lock(b"lock"):
                sim.sleep(0.5)

    members = [join(number) for number in range(3)]
    sim.start_faults()
    for task in [sim.spawn(work, member) for member in members]:
        task.join()
    sim.heal()
    beats = [member.heart.beats for member in members]
    sim.wait_until(lambda: all(member.heart.beats > before for member, before in zip(members, beats, strict=True)))
    assert len(members[0].get_members(b"group").get()) == 3, "a member is missing from the group"
