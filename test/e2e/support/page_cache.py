"""Evicts a file from the page cache while a server that this process started has it mapped, or keeps it there. Needs root."""
import contextlib
import ctypes
import mmap
import os
from collections.abc import Iterator

from harness import Unsupported, wait_until

SYS_PROCESS_MADVISE, MADV_PAGEOUT = 440, 21  # The numbers are the same on all architectures that we build for.
_libc = ctypes.CDLL(None, use_errno=True)


def cached_share(path: str) -> float:
    """Returns the fraction of the file's pages that are in the page cache."""
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapping:
        pages = (ctypes.c_ubyte * -(-len(mapping) // mmap.PAGESIZE))()
        address = ctypes.addressof(ctypes.c_char.from_buffer(mapping))
        if _libc.mincore(ctypes.c_void_p(address), ctypes.c_size_t(len(mapping)), pages) != 0:
            raise OSError(ctypes.get_errno(), f"mincore {path}")
    return sum(page & 1 for page in bytes(pages)) / len(pages)


def _page_out(pid: int, path: str) -> None:
    """Unmaps the file's pages in the process, because posix_fadvise() skips mapped pages."""
    with open(f"/proc/{pid}/maps", encoding="utf-8") as maps:
        ranges = [line.split()[0].split("-") for line in maps if line.rstrip().endswith(path)]
    process = os.pidfd_open(pid)
    try:
        for first, last in ranges:
            start = int(first, 16)
            end = min(int(last, 16), start + os.path.getsize(path) // mmap.PAGESIZE * mmap.PAGESIZE)
            for at in range(start, end, 1 << 30):  # One call covers less than 2 GiB.
                vector = (ctypes.c_size_t * 2)(at, min(1 << 30, end - at))
                if _libc.syscall(SYS_PROCESS_MADVISE, process, vector, ctypes.c_size_t(1), MADV_PAGEOUT, 0) < 0:
                    raise OSError(ctypes.get_errno(), f"process_madvise {path}")
    finally:
        os.close(process)


def drop(path: str, pid: int | None = None) -> None:
    """Drops the file's clean pages once, also those that the process has mapped."""
    if pid is not None:
        _page_out(pid, os.path.realpath(path))
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def evict(pid: int, path: str) -> None:
    """Returns when less than 2 % of the file is cached."""
    def is_evicted() -> bool:
        drop(path, pid)
        return cached_share(path) < 0.02
    wait_until(is_evicted, f"{path} leaves the page cache")


@contextlib.contextmanager
def kept_in_cache(path: str) -> Iterator[None]:
    """Some hosts evict pages although memory is free."""
    size = ctypes.c_size_t(os.path.getsize(path))
    _libc.mmap.restype = ctypes.c_void_p
    with open(path, "rb") as file:
        address = ctypes.c_void_p(_libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, file.fileno(), ctypes.c_long(0)))
    try:
        if _libc.mlock(address, size) != 0:
            raise Unsupported(f"mlock: {os.strerror(ctypes.get_errno())}")
        yield
    finally:
        _libc.munmap(address, size)
