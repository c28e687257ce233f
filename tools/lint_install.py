"""Downloads what the linters need: pinned tools into build/linters, and Go modules."""
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

LINTERS = Path("build/linters")
RETRY_PAUSES_SECONDS = (10, 20, 30)


def download(command: list[str], directory: str = ".", env: Mapping[str, str] | None = None) -> None:
    """Runs a command that uses the network, and exits if every attempt fails."""
    for pause in (0, *RETRY_PAUSES_SECONDS):
        time.sleep(pause)
        done = subprocess.run(command, cwd=directory, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, errors="replace", check=False)
        if done.returncode == 0:
            return
    sys.exit(f"{' '.join(command)}: exit status {done.returncode}\n{done.stdout}")


def install(name: str, pins: str, *commands: list[str]) -> Path:
    """Fills build/linters/NAME with the commands, unless it was made for the same pins. Returns its `bin` directory."""
    directory = LINTERS / name
    stamp = directory / "stamp"
    pins += f"\n{directory.resolve()}"  # A virtual environment cannot be moved.
    if not stamp.exists() or stamp.read_text() != pins:
        if directory.exists():
            shutil.rmtree(directory)
        for command in commands:
            download(command)
        stamp.write_text(pins)  # written last, so that an interrupted installation is repeated
    return directory / "bin"


def python_linters(packages: list[str]) -> Path:
    """Returns the directory with the programs of these packages."""
    venv = LINTERS / "python"
    return install("python", " ".join([sys.base_prefix, sys.version, *packages]), [sys.executable, "-m", "venv", str(venv)],
                   [f"{venv}/bin/python", "-m", "pip", "install", "--no-deps", "--only-binary=:all:", *packages])


def go_linter(package: str, go_version: str) -> Path:
    """Returns the directory with the program PATH@VERSION. A linter cannot read the output of a newer Go than its own."""
    return install("go", f"{go_version} {package}",
                   ["env", f"GOBIN={LINTERS.resolve()}/go/bin", "GO111MODULE=on", "GOFLAGS=", "go", "install", package])
