"""Tests that UIDs are random UUIDs and unique across processes."""

import os
import uuid

import pytest

from kubus.actors.apiserver.resources import prepare


def test_uids_are_random_uuids_in_their_usual_form():
    made = [prepare.new_uid() for _ in range(500)]
    assert len(set(made)) == 500
    for text in made:
        parsed = uuid.UUID(text)
        assert (str(parsed), parsed.version, parsed.variant) == (text, 4, uuid.RFC_4122)
    assert {text[19] for text in made} == set("89ab")


@pytest.mark.processes
def test_forked_child_does_not_reuse_parent_uids():
    prepare.new_uid()  # so that there are some in store
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.write(writer, prepare.new_uid().encode())
        os._exit(0)
    os.waitpid(child, 0)
    of_child = os.read(reader, 100).decode()
    os.close(reader)
    os.close(writer)
    assert uuid.UUID(of_child).version == 4
    assert of_child not in {prepare.new_uid() for _ in range(2 * prepare.UID_BATCH_SIZE)}
