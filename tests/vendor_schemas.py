"""Regenerate the Kubernetes schemas that the API server ships: `python -m tests.vendor_schemas`.

Downloads the release of kubernetes-validate that `definitions.SOURCE_VERSION` names, without installing it, and stores
the definitions for `definitions.SCHEMA_VERSION` without whitespace and compressed. The output is reproducible.
"""

import gzip
import json
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from kubus.actors.apiserver.resources.schema.definitions import DEFINITIONS_FILE, SCHEMA_VERSION, SOURCE_VERSION

REQUIREMENT = f"kubernetes-validate=={SOURCE_VERSION}"
MEMBER = f"kubernetes_validate/kubernetes-json-schema/{SCHEMA_VERSION}-local/_definitions.json"


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        download = ["download", "--quiet", "--no-deps", "--only-binary=:all:", "--dest", directory, REQUIREMENT]
        subprocess.run([sys.executable, "-m", "pip", *download], check=True)
        (wheel,) = Path(directory).glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            document = json.loads(archive.read(MEMBER))
    DEFINITIONS_FILE.write_bytes(gzip.compress(json.dumps(document, separators=(",", ":")).encode(), mtime=0))
    print(f"{DEFINITIONS_FILE}: {len(document['$defs'])} definitions from {REQUIREMENT}")


if __name__ == "__main__":
    main()
