"""A seccomp filter that denies system calls that unprivileged actors never need.

Most of them would fail without capabilities anyway. They are denied because they are a frequent source of kernel
vulnerabilities, and because a new user namespace would grant capabilities again. All other calls are allowed, so that
new Python or library releases keep working. See seccomp(2), and <linux/bpf_common.h> for the opcodes.
"""

import errno
import platform
import struct
from collections.abc import Iterable

from kubus.runtime.linux import libc

LOAD, JUMP_EQUAL, JUMP_AT_LEAST, JUMP_ANY_BIT, RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
SYSCALL_NUMBER_OFFSET, ARCH_OFFSET, FIRST_ARG_OFFSET = 0, 4, 16  # offsets in struct seccomp_data
ALLOW, RETURN_ERRNO = 0x7FFF0000, 0x00050000  # SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO
X32_SYSCALL_BIT = 0x40000000  # the x32 ABI repeats the x86_64 system calls from this number on
CLONE_NAMESPACE_FLAGS = 0x7E020000  # all CLONE_NEW* that clone(2) takes

AUDIT_ARCH = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}  # <linux/audit.h>
CLONE = {"x86_64": 56, "aarch64": 220}
CLONE3 = 435  # a filter cannot inspect its flags; glibc falls back to clone on ENOSYS
DENIED_SYSCALLS = {  # (x86_64, aarch64) system call numbers; None if the call does not exist
    "mount": (165, 40), "umount2": (166, 39), "pivot_root": (155, 41), "chroot": (161, 51),
    "open_tree": (428, 428), "move_mount": (429, 429), "fsopen": (430, 430), "fsconfig": (431, 431),
    "fsmount": (432, 432), "fspick": (433, 433), "mount_setattr": (442, 442), "open_tree_attr": (467, 467),
    "unshare": (272, 97), "setns": (308, 268),
    "ptrace": (101, 117), "process_vm_readv": (310, 270), "process_vm_writev": (311, 271), "kcmp": (312, 272),
    "pidfd_getfd": (438, 438),
    "init_module": (175, 105), "finit_module": (313, 273), "delete_module": (176, 106),
    "kexec_load": (246, 104), "kexec_file_load": (320, 294), "reboot": (169, 142),
    "bpf": (321, 280), "perf_event_open": (298, 241), "userfaultfd": (323, 282),
    "io_uring_setup": (425, 425), "io_uring_enter": (426, 426), "io_uring_register": (427, 427),
    "add_key": (248, 217), "request_key": (249, 218), "keyctl": (250, 219),
    "swapon": (167, 224), "swapoff": (168, 225), "acct": (163, 89), "quotactl": (179, 60), "quotactl_fd": (443, 443),
    "settimeofday": (164, 170), "clock_settime": (227, 112), "sethostname": (170, 161), "setdomainname": (171, 162),
    "name_to_handle_at": (303, 264), "open_by_handle_at": (304, 265),
    "iopl": (172, None), "ioperm": (173, None), "vhangup": (153, 58), "syslog": (103, 116),
}  # fmt: skip


def install_seccomp_filter() -> None:
    """Install the filter for this process and its children. Requires no_new_privs. Raises OSError.

    Does nothing on unknown architectures and on kernels without seccomp filters.
    """
    if platform.machine() not in AUDIT_ARCH:
        return
    try:
        libc.set_seccomp_filter(build_bpf_program(platform.machine()))
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise


def build_bpf_program(machine: str) -> bytes:
    """Return the BPF program of the filter for a CPU architecture."""
    numbers = [call[list(AUDIT_ARCH).index(machine)] for call in DENIED_SYSCALLS.values()]
    refuse, allow = _bpf_instruction(RETURN, RETURN_ERRNO | errno.EPERM), _bpf_instruction(RETURN, ALLOW)
    return b"".join(
        [
            _bpf_instruction(LOAD, ARCH_OFFSET),
            _bpf_instruction(JUMP_EQUAL, AUDIT_ARCH[machine], yes=1),
            refuse,  # another ABI, such as i386 on x86_64
            _bpf_instruction(LOAD, SYSCALL_NUMBER_OFFSET),
            _bpf_instruction(JUMP_AT_LEAST, X32_SYSCALL_BIT, no=1),
            refuse,
            _bpf_instruction(JUMP_EQUAL, CLONE3, no=1),
            _bpf_instruction(RETURN, RETURN_ERRNO | errno.ENOSYS),
            *_build_deny_instructions(number for number in numbers if number is not None),
            _bpf_instruction(JUMP_EQUAL, CLONE[machine], yes=1),
            allow,
            _bpf_instruction(LOAD, FIRST_ARG_OFFSET),
            _bpf_instruction(JUMP_ANY_BIT, CLONE_NAMESPACE_FLAGS, no=1),
            refuse,
            allow,
        ]
    )


def _build_deny_instructions(numbers: Iterable[int]) -> list[bytes]:
    """Return instructions that deny these system calls and fall through for all others."""
    return [
        step
        for number in numbers
        for step in (_bpf_instruction(JUMP_EQUAL, number, no=1), _bpf_instruction(RETURN, RETURN_ERRNO | errno.EPERM))
    ]


def _bpf_instruction(code: int, value: int, yes: int = 0, no: int = 0) -> bytes:
    """Encode one BPF instruction. `yes` and `no` are the jump offsets for a true and a false comparison."""
    return struct.pack("=HBBI", code, yes, no, value)
