"""Checks on any system what a Mac checks before it loads a program or a module: `mach_o.py FILE WHEEL`."""

import hashlib
import struct
import sys
from collections import defaultdict
from pathlib import Path

# From Apple's <mach-o/loader.h> and <kern/cs_blobs.h>.
ARM64_EXECUTABLE = (0xFEEDFACF, 0x0100000C, 0, 2)
ARM64_LIBRARY = (0xFEEDFACF, 0x0100000C, 0, 6)
LC_LOAD_DYLIB, LC_CODE_SIGNATURE, LC_BUILD_VERSION = 0xC, 0x1D, 0x32
PLATFORM_MACOS = 1
CODE_DIRECTORY = 0xFADE0C02
SYSTEM_LIBRARIES = {f"/usr/lib/lib{name}.dylib" for name in ("System.B", "charset.1", "iconv.2")}


def load_commands(program: bytes) -> dict[int, list[bytes]]:
    commands = defaultdict(list)
    count, offset = struct.unpack_from("<I", program, 16)[0], 32
    for _ in range(count):
        kind, size = struct.unpack_from("<2I", program, offset)
        commands[kind].append(program[offset : offset + size])
        offset += size
    return commands


def check_libraries(commands: list[bytes]) -> None:
    names = [command[24:].rstrip(b"\0").decode() for command in commands]
    assert set(names) <= SYSTEM_LIBRARIES, f"a Mac may lack some of {names}"
    assert len(set(names)) == len(names), f"macOS 26 refuses a library that is named twice: {names}"


def check_oldest_system(command: bytes, wheel: str) -> None:
    platform, _patch, minor, major = struct.unpack_from("<IBBH", command, 8)
    assert platform == PLATFORM_MACOS, f"the program is for the platform {platform}"
    assert wheel.endswith(f"-macosx_{major}_{minor}_arm64.whl"), f"{wheel} needs macOS {major}.{minor}"


def check_signature(command: bytes, program: bytes) -> None:
    """A Mac with Arm kills a program whose pages differ from the hashes in its signature."""
    (start,) = struct.unpack_from("<I", command, 8)
    directory = program[start + struct.unpack_from(">I", program, start + 16)[0] :]
    magic, hashes, end, page_bits = struct.unpack_from(">I12xI12xI3xB", directory)
    assert (magic, end) == (CODE_DIRECTORY, start), "the signature does not cover the whole program"
    code, size = program[:end], 1 << page_bits
    actual = b"".join(hashlib.sha256(code[page : page + size]).digest() for page in range(0, end, size))
    assert directory.startswith(actual, hashes), "the program has changed since it was signed"


def check(program: bytes, wheel: str) -> None:
    expected = ARM64_LIBRARY if "-abi3" in Path(wheel).name else ARM64_EXECUTABLE
    assert struct.unpack_from("<4I", program) == expected, "this is no such file for macOS on Arm"
    commands = load_commands(program)
    check_libraries(commands[LC_LOAD_DYLIB])
    check_oldest_system(commands[LC_BUILD_VERSION][0], wheel)
    assert commands[LC_CODE_SIGNATURE], "the program has no signature"
    check_signature(commands[LC_CODE_SIGNATURE][0], program)


if __name__ == "__main__":
    check(Path(sys.argv[1]).read_bytes(), sys.argv[2])
