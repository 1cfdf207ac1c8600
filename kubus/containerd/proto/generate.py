"""Regeneration of this directory's `*_pb2.py(i)` files from its `.proto` files.

Run `python -m kubus.containerd.proto.generate`.
"""

import sys
from pathlib import Path

from kubus.api.protobuf.codegen import generate

if __name__ == "__main__":
    sys.exit(generate(Path(__file__).resolve().parent))
