"""npm etcd3, the stock JavaScript client."""
import subprocess
import sys

from harness import Server, Skip
from node_client import FOLDER, installed

try:
    installed()
except Skip as why:
    print(f"1..0 # SKIP {why}")
    sys.exit(0)
server = Server().start()
status = subprocess.run(["node", "etcd3.js", server.url], cwd=FOLDER, timeout=120, check=False).returncode
server.stop()
sys.exit(status)
