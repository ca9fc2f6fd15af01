"""Runs a program as on a kernel without IPv6: a seccomp filter answers socket(AF_INET6, ...) with EAFNOSUPPORT.

python3 without_ipv6.py PROGRAM ARGUMENT...
"""

import ctypes
import errno
import os
import platform
import socket
import struct
import sys

SOCKET_CALL = {"x86_64": 41, "aarch64": 198}[platform.machine()]
LOAD, SKIP_UNLESS_EQUAL, RETURN = 0x20, 0x15, 0x06
CALL_NUMBER, FIRST_ARGUMENT = 0, 16
FAIL, ALLOW = 0x00050000, 0x7FFF0000
SET_NO_NEW_PRIVILEGES, SET_SECCOMP, FILTER_MODE = 38, 22, 2

# Operation, instructions to skip if the values differ, value.
RULES = [
    (LOAD, 0, CALL_NUMBER),
    (SKIP_UNLESS_EQUAL, 3, SOCKET_CALL),
    (LOAD, 0, FIRST_ARGUMENT),
    (SKIP_UNLESS_EQUAL, 1, socket.AF_INET6),
    (RETURN, 0, FAIL | errno.EAFNOSUPPORT),
    (RETURN, 0, ALLOW),
]


def prctl(*arguments):
    if ctypes.CDLL(None, use_errno=True).prctl(*map(ctypes.c_ulong, arguments)):
        sys.exit(f"prctl: {os.strerror(ctypes.get_errno())}")


code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", rule, 0, skip, value) for rule, skip, value in RULES))
program = ctypes.create_string_buffer(struct.pack("HP", len(RULES), ctypes.addressof(code)))
prctl(SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
prctl(SET_SECCOMP, FILTER_MODE, ctypes.addressof(program), 0, 0)
os.execv(sys.argv[1], sys.argv[1:])
