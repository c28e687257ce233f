"""A server with data of all kinds, and a browser on its page: what tests of `etcdctl ui` share."""
import base64
import json

from browser import DESK, Browser, Page
from harness import Server, equal
from pbtiny import field

APP = {"port": 8080, "name": "shop", "database": {"host": "10.0.0.7", "pool": 12}, "limits": {"rate": 120, "big": 9007199254740993}}
_kept = {}


def encoded(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


def call(server, path, **request):
    code, _, body = server.get(f"/v3/{path}", "POST", data=json.dumps(request).encode())
    equal(code, 200, body)
    return json.loads(body)


def put(server, key, value, **more):
    return int(call(server, "kv/put", key=encoded(key), value=encoded(value), **more)["header"]["revision"])


def value_of(server, key):
    found = call(server, "kv/range", key=encoded(key)).get("kvs")
    return base64.b64decode(found[0].get("value", "")) if found else None


def compact(data):
    return json.dumps(data, separators=(",", ":"))


def message(*fields):
    """Protobuf: numbers, and text or messages as bytes; each shorter than 128 bytes."""
    out = b""
    for number, value in fields:
        value = value.encode() if isinstance(value, str) else value
        out += bytes([number << 3, value]) if isinstance(value, int) else field(number, value)
    return out


def pod(name):
    """As Kubernetes stores it."""
    meta = message((1, name), (3, "default"), (11, message((1, "app"), (2, name.split("-")[0]))))
    spec = message((2, message((1, "web"), (2, "example/web:1.4"))), (10, "node-2"))
    return b"k8s\0" + message((1, message((1, "v1"), (2, "Pod"))), (2, message((1, meta), (2, spec))))


def fill(server):
    put(server, "config/app", '{"port":80,"name":"shop"}')
    for pool, rate in ((12, 120), (24, 120), (24, 200)):
        put(server, "config/app", compact({**APP, "database": {"host": "10.0.0.7", "pool": pool}, "limits": {**APP["limits"], "rate": rate}}))
    put(server, "config/proxy", "listen: 0.0.0.0:443\nupstreams:\n  - name: shop\n    address: 10.0.0.7:80\n")
    put(server, "config/motd", "Maintenance on Sunday, 02:00 UTC.\nAsk the operators.")
    put(server, "config/logo", bytes(range(256)))
    for name in ("api-1", "api-2", "web-1", "web-2", "web-3"):
        put(server, f"/registry/pods/default/{name}", pod(name))
    leases = [call(server, "lease/grant", TTL="3600")["ID"] for _ in range(3)]
    for lease in leases:
        put(server, f"locks/deploy/{int(lease):x}", "", lease=lease)
    for number, lease in enumerate(leases[:2]):
        put(server, f"election/cron/{int(lease):x}", f"host-{number}", lease=lease)
    put(server, "services/web/10.0.0.7", "up", lease=leases[0])


def shared():
    """One server with data, one page that may write, and one browser for most tests."""
    if not _kept:
        _kept["browser"] = Browser()
        _kept["server"] = Server().start()
        fill(_kept["server"])
        _kept["page"] = Page(_kept["server"].url, "--write")
    browser = _kept["browser"]
    browser.resize(DESK)
    browser.dark(False)
    browser.open(_kept["page"])
    browser.complaints()
    return _kept["server"], browser
