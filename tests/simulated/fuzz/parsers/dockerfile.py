"""A Dockerfile, then a form feed and an ignore file. The image is built without containers and without a network."""

import tempfile
import warnings
from collections.abc import Sequence
from pathlib import Path

from kubus.images.container import RunCommand
from kubus.images.errors import BuildError
from kubus.images.layers import Layer
from tests.actors.kubelet.containerd.built import DEBIAN, Built, changed, folder_of, tar_with

ARCHIVE = tar_with({"name": "in/a", "content": b"1"})


class OfflineBuild(Built):
    def download(self, address: str, path: Path, digest: str) -> None:
        path.write_bytes(ARCHIVE)

    def run(self, command: RunCommand, layers: Sequence[Layer], show: object) -> tuple[Path, list[str]]:
        path = self._place / "changes.tar"
        path.write_bytes(changed())
        return path, [mount.target for mount in command.mounts]


def seeds() -> list[bytes]:
    return [
        b"# syntax=docker/dockerfile:1\n# check=skip=all;error=false\n# escape=`\nARG T=1 U=${T:-2}\n"
        b"FROM --platform=$BUILDPLATFORM debian:$U AS a\nENV A=${PATH%/*} `\n B='c d'\nLABEL a=$A\nFROM a\nARG U\n",
        b"FROM debian\nCOPY --chown=web:50 --chmod=u+x,go=rX --exclude=*.log --link sub [a-c] /x/\n"
        b'COPY --parents sub/./**/c link /\nADD --unpack a.tar http://host/a /y/\nCOPY ["a", "."]\n\f**/b\n!sub/b\n',
        b"FROM debian AS a\nUSER web\nWORKDIR /w\nONBUILD COPY a /\nFROM a\n",
        b"FROM debian\nCOPY --from=debian /bin/s? <<-A /etc/\n\t$HOME\nA\nRUN <<'B'\n#!/bin/sh\nB\n",
        b"FROM debian\nRUN --network=none --mount=source=sub,target=/m,rw --mount=type=tmpfs,dst=t,size=1m "
        b"--mount=type=cache,id=a,target=/c,uid=1,mode=700,sharing=locked --mount=type=secret,id=a,env=A true\n",
        b'FROM scratch\nHEALTHCHECK --interval=1m3s --retries=2 CMD ["a"]\nEXPOSE 80-81/udp\nVOLUME /a\n'
        b'STOPSIGNAL SIGRTMIN+3\nSHELL ["a"]\nCMD b\nENTRYPOINT c\nMAINTAINER d\n',
    ]


def run(data: bytes) -> bool:
    dockerfile, _, ignored = data.partition(b"\f")
    with tempfile.TemporaryDirectory() as directory, warnings.catch_warnings():
        warnings.simplefilter("ignore", FutureWarning)  # of `re`, about patterns such as [[]
        context = folder_of(Path(directory, "context"), a="1", sub__b="2", sub__deep__c="3")
        (context / "link").symlink_to("sub")
        for name, content in (("Dockerfile", dockerfile), (".dockerignore", ignored), ("a.tar", ARCHIVE)):
            (context / name).write_bytes(content)
        try:
            OfflineBuild(context, DEBIAN)
        except BuildError:
            return False
    return True
