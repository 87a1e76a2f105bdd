"""Runs a command whose sync calls can be delayed or held, without a change to its binary.

    python3 slowdisk.py CONTROL COMMAND...

The file CONTROL holds the delay of each sync in seconds, and may change at any time. "inf" holds
all syncs, and a missing or empty file releases them. Needs Linux 5.19 or later.

If the file CONTROL.reads exists at the start, it likewise holds the delay of each read of a log.

This process installs a seccomp filter and then becomes the command, so signals and the exit status
need no forwarding. The filter reports each sync call to a child, which lets it continue when due.
"""

import contextlib
import ctypes
import fcntl
import os
import select
import socket
import struct
import sys
import time

# System call numbers. The sync calls are fsync, fdatasync, msync and syncfs.
SECCOMP_CALL = {"x86_64": 317, "aarch64": 277}
SYNC_CALLS = {"x86_64": (74, 75, 26, 306), "aarch64": (82, 83, 227, 267)}
READ_CALL = {"x86_64": 17, "aarch64": 67}  # pread64

# From linux/prctl.h, linux/filter.h and linux/seccomp.h.
PR_SET_NO_NEW_PRIVS = 38
BPF_LOAD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
SET_MODE_FILTER = 1
FLAG_NEW_LISTENER = 1 << 3
FLAG_WAIT_KILLABLE_RECV = 1 << 5  # as with a real disk, a signal does not restart the call
RET_ALLOW, RET_USER_NOTIF = 0x7FFF0000, 0x7FC00000
IOCTL_NOTIF_RECV, IOCTL_NOTIF_SEND = 0xC0502100, 0xC0182101
NOTIF_BYTES = 80
NOTIF_FLAG_CONTINUE = 1

RECHECK_SECONDS = 0.05  # how soon held calls notice a change of the control file


def install_filter(reads: bool) -> int:
    """Returns the descriptor that reports the sync calls of this process."""
    machine = os.uname().machine
    calls = list(SYNC_CALLS[machine])
    if reads:
        calls.append(READ_CALL[machine])
    instructions = [(BPF_LOAD, 0, 0, 0)]  # the call's number
    for i, number in enumerate(calls):
        instructions.append((BPF_JUMP_IF_EQUAL, len(calls) - i, 0, number))
    instructions.append((BPF_RETURN, 0, 0, RET_ALLOW))
    instructions.append((BPF_RETURN, 0, 0, RET_USER_NOTIF))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *i) for i in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))

    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    flags = FLAG_NEW_LISTENER | FLAG_WAIT_KILLABLE_RECV
    listener: int = libc.syscall(SECCOMP_CALL[machine], SET_MODE_FILTER, flags, program)
    if listener < 0:
        sys.exit(f"cannot install the seccomp filter: {os.strerror(ctypes.get_errno())}")
    return listener


def read_delay(control: str) -> float:
    try:
        with open(control, "rb", buffering=0) as file:
            return float(file.read().strip() or 0)
    except FileNotFoundError:
        return 0


def control_of(notification: bytes, control: str) -> str:
    """Returns the file that holds the delay of a call."""
    _, thread, _, number, _, _, descriptor = struct.unpack_from("QIIiIQQ", notification)
    if number != READ_CALL[os.uname().machine]:
        return control
    is_log = "/data/" in os.readlink(f"/proc/{thread}/fd/{descriptor}")
    return control + ".reads" if is_log else os.devnull


def release_due(listener: int, held: list[tuple[float, bytes]], delay: float) -> float:
    """Returns the seconds until the calls that remain must be checked again."""
    cutoff = time.monotonic() - delay
    while held and held[0][0] <= cutoff:
        _, call_id = held.pop(0)
        response = call_id + struct.pack("qiI", 0, 0, NOTIF_FLAG_CONTINUE)
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(listener, IOCTL_NOTIF_SEND, response)
    return min(held[0][0] - cutoff, RECHECK_SECONDS) if held else RECHECK_SECONDS


def delay_calls(listener: int, control: str) -> None:
    """Returns when the command has exited. An ioctl fails with ENOENT if its call has ended."""
    poller = select.poll()
    poller.register(listener, select.POLLIN)
    # By control file, the arrival and id of each call, oldest first.
    held: dict[str, list[tuple[float, bytes]]] = {}
    timeout_ms: float | None = None
    while True:
        for _, events in poller.poll(timeout_ms):
            if events & select.POLLHUP:
                return
            with contextlib.suppress(FileNotFoundError):
                notification = fcntl.ioctl(listener, IOCTL_NOTIF_RECV, bytes(NOTIF_BYTES))
                calls = held.setdefault(control_of(notification, control), [])
                calls.append((time.monotonic(), notification[:8]))

        waits = [release_due(listener, held[file], read_delay(file)) for file in held if held[file]]
        timeout_ms = 1000 * min(waits) if any(held.values()) else None


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    control, *command = sys.argv[1:]
    parent, child = socket.socketpair()
    if os.fork() == 0:
        os.setpgid(0, 0)  # the command still syncs after a Ctrl-C
        parent.close()
        _, listeners, _, _ = socket.recv_fds(child, 1, 1)
        if listeners:
            delay_calls(listeners[0], control)
        return
    socket.send_fds(parent, [b"."], [install_filter(os.path.exists(control + ".reads"))])
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()
