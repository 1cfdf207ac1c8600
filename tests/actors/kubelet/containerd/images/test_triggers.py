"""ONBUILD triggers run in builds that use the image as their base."""

import pytest

from kubus.images.errors import BuildError
from kubus.images.triggers import parse_trigger
from tests.actors.kubelet.containerd.built import DEBIAN, Built, changed, folder_of

STAGES = """
    FROM debian AS base
    onbuild COPY --chown=web \\
a /srv/
    ONBUILD ENV B=$A
    ONBUILD RUN ["make"]
    ENV A=1
    FROM base AS first
    COPY b /srv/
    FROM first
"""


def test_triggers_run_once_directly_after_from(tmp_path):
    folder = folder_of(tmp_path, STAGES, a="1", b="2")
    base = Built(folder, DEBIAN, target="base")
    assert base.settings["OnBuild"] == ["COPY --chown=web a /srv/", "ENV B=$A", 'RUN ["make"]']
    assert base.ran == [] and "srv/a" not in base.files
    built = Built(folder, DEBIAN, changes=changed())
    assert [(layers, command.words, command.line) for layers, command in built.ran] == [
        (3, ("make",), 'Dockerfile:8: RUN ["make"]')
    ]
    assert "OnBuild" not in built.settings and built.settings["Env"][-2:] == ["A=1", "B=1"]


def test_triggers_of_an_image_take_from_stages_of_the_build(tmp_path):
    kept = "FROM debian\nONBUILD COPY --from=tools /made /from-tools\n"
    app = Built(folder_of(tmp_path / "app", kept), DEBIAN).archive
    dockerfile = "FROM scratch AS tools\nCOPY a /made\nFROM scratch AS unused\nCOPY none /\nFROM app\n"
    folder = folder_of(tmp_path / "folder", dockerfile, a="1")
    assert Built(folder, app).contents == {"from-tools": b"1"}
    folder_of(folder, "FROM app")
    with pytest.raises(BuildError, match='Dockerfile:1: "/made": not found in tools'):
        Built(folder, app)


def test_a_trigger_that_another_builder_has_kept():
    step = parse_trigger("RUN <<END\nmake\nEND", 5)
    assert (step.name, step.heredocs[0].content, step.start_line) == ("RUN", "make\n", 5)
    with pytest.raises(BuildError, match="the trigger must be a single instruction"):
        parse_trigger("RUN a\nRUN b", 5)
