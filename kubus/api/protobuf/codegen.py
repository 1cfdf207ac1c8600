"""Regenerate a directory's `*_pb2.py(i)` files from its `.proto` files.

The generated modules are committed, so installation needs no compiler. Generated code does not load on a protobuf
runtime older than its compiler. The compiler must therefore match the oldest runtime that `setup.cfg` allows. The
`codegen` extra pins that version, and `generate` rejects any other.

No `*_pb2_grpc.py` files are needed, because services are read from the descriptors.
"""

import sys
from importlib.metadata import version
from pathlib import Path

import kubus

COMPILER = "1.86."  # grpcio-tools version; its output needs protobuf 7.35.1, the lower bound in setup.cfg
ROOT = Path(kubus.__file__).parents[1]  # modules import as kubus.*, whatever the working directory


def generate(folder: Path) -> int:
    """Compile every `.proto` file in a directory, and return the compiler's exit code."""
    from grpc_tools import protoc

    found = version("grpcio-tools")
    if not found.startswith(COMPILER):
        print(f"grpcio-tools {COMPILER}* is needed, {found} is installed: pip install '.[codegen]'", file=sys.stderr)
        return 1
    well_known = Path(protoc.__file__).parent / "_proto"
    options = [f"-I{ROOT}", f"-I{well_known}", f"--python_out={ROOT}", f"--pyi_out={ROOT}"]
    relative = [str(path.relative_to(ROOT.resolve())) for path in folder.glob("*.proto")]
    sources = sorted(f"kubus/{path.removeprefix('kubus/')}" for path in relative)
    return int(protoc.main(["protoc", *options, *sources]))
