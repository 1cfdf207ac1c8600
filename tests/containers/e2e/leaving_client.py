"""A client that copies files into a Pod by sending an archive to `tar` and disconnecting without reading.

The arguments are the protocol and how to disconnect (`closes` or `breaks-off`). It prints the SHA-256 of the files.
"""

import hashlib
import io
import os
import ssl
import sys
import tarfile

import kubernetes
from websockets.sync.client import connect

COMMAND = ("tar", "-C", "/tmp", "-x")  # and nothing to be read, without which TCP would forget what is under way
PATH = "/api/v1/namespaces/streams/pods/talk/exec?container=main&stdin=true&stdout=true&stderr=true"


def main(protocol: str, farewell: str) -> None:
    kubernetes.config.load_kube_config()
    config = kubernetes.client.Configuration.get_default_copy()
    context = ssl.create_default_context(cafile=config.ssl_ca_cert)
    context.load_cert_chain(config.cert_file, config.key_file)
    url = config.host.replace("https", "wss") + "&command=".join((PATH, *COMMAND))
    files = [os.urandom(20_000) for _ in range(500)]
    archive = packed(files)
    with connect(url, ssl=context, subprotocols=[protocol]) as client:
        for at in range(0, len(archive), 30_000):
            client.send(b"\0" + archive[at : at + 30_000])
        print(hashlib.sha256(b"".join(files)).hexdigest(), flush=True)
        if farewell == "breaks-off":
            os._exit(0)


def packed(files: list[bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for number, content in enumerate(files):
            member = tarfile.TarInfo(f"copied/{number}")
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()


if __name__ == "__main__":
    main(*sys.argv[1:])
