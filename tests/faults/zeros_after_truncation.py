#!/usr/bin/env python3
"""Shows a read that gives zeros after another mount's truncation (docs/design.md, "Not built yet").

Usage: zeros_after_truncation.py MOUNT OTHER_MOUNT. It tries for 20 s, and fails if it has seen zeros.
"""
import os
import sys
import tempfile
import threading
import time

here, there = sys.argv[1:]
with tempfile.NamedTemporaryFile("ab", buffering=0, dir=here) as file:
    appender = os.open(file.name, os.O_RDWR | os.O_APPEND)
    reader = os.open(file.name, os.O_RDONLY)
    other = os.open(os.path.join(there, os.path.basename(file.name)), os.O_RDWR)
    rounds, wrong, end = 0, [], time.monotonic() + 20
    while time.monotonic() < end:
        os.write(appender, b"a" * 40)
        os.pread(reader, 4096, 0)
        os.ftruncate(other, 8)
        append = threading.Thread(target=os.write, args=(appender, b"b" * 8))
        append.start()
        while append.is_alive():
            seen = os.pread(reader, 4096, 0)
            if 0 in seen:
                wrong.append(seen)
        rounds += 1
print(f"{len(wrong)} reads in {rounds} rounds gave zeros", *wrong[:1])
sys.exit(bool(wrong))
