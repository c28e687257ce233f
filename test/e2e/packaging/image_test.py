"""The container image of `make image`: whole by its digests, and its programs run in it as a container's do. The second
needs the archive of `make dist`, which is built where ETCDC_LONG is set."""
import glob
import gzip
import hashlib
import io
import json
import os
import signal
import subprocess
import tarfile

from harness import BUILD, LONG_ONLY, ROOT, Server, Skip, contains, ctl, equal, run, scratch, test

IS_LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")


def image(archive):
    out = f"{scratch('image')}/image"
    subprocess.run([f"{ROOT}/tools/make-image", archive, out], check=True, stdout=subprocess.DEVNULL)
    return out


def blob(layout, reference):
    """The bytes that a reference stands for."""
    kind, _, digest = reference["digest"].partition(":")
    with open(f"{layout}/blobs/{kind}/{digest}", "rb") as file:
        content = file.read()
    equal((len(content), hashlib.sha256(content).hexdigest()), (reference["size"], digest))
    return content


def opened(layout):
    """(config, a tar of the root directory)"""
    with open(f"{layout}/index.json", encoding="utf-8") as index:
        manifest = json.loads(blob(layout, json.load(index)["manifests"][0]))
    config = json.loads(blob(layout, manifest["config"]))
    roots = [gzip.decompress(blob(layout, layer)) for layer in manifest["layers"]]
    equal([f"sha256:{hashlib.sha256(root).hexdigest()}" for root in roots], config["rootfs"]["diff_ids"])
    return config, tarfile.open(fileobj=io.BytesIO(roots[0]))


@test
def an_image_is_whole_and_the_same_each_time():
    path = f"{scratch('archive')}/etcd.c-1.2.3+1.abc-linux-amd64.tar.gz"
    with tarfile.open(path, "w:gz") as archive:
        for name in ("etcdutl", "README.md"):
            archive.add(os.path.join(BUILD if name == "etcdutl" else ROOT, name), f"etcd.c/{name}")
    layout = image(path)
    config, root = opened(layout)
    equal((config["os"], config["architecture"], config["config"]["Cmd"]), ("linux", "amd64", ["/usr/local/bin/etcd"]))
    equal([name for name in root.getnames() if name.startswith("usr/local/bin/")], ["usr/local/bin/etcdutl"])
    equal(root.getmember("var/lib/etcd").mode, 0o700)
    with open(f"{layout}/index.json", "rb") as one, open(f"{image(path)}/index.json", "rb") as two:
        equal(one.read(), two.read())
    with tarfile.open(f"{layout}.tar") as whole:
        manifest = json.load(whole.extractfile("manifest.json"))[0]  # for Docker, which reads no index.json
        equal(json.load(whole.extractfile(manifest["Config"])), config)
        equal(gzip.decompress(whole.extractfile(manifest["Layers"][0]).read()), root.fileobj.getvalue())
        equal(manifest["RepoTags"], ["etcd.c:1.2.3-1.abc", "etcd.c:3.7.0-c1.2.3_1.abc"])


class Container(Server):
    """A server as process 1 in the image's root directory."""

    def __init__(self, root):
        super().__init__(data_dir="/var/lib/etcd")
        self.root = root
        self.binary = "/usr/local/bin/etcd"

    def command(self):
        return ["unshare", "--pid", "--fork", "--kill-child", "chroot", self.root] + super().command()

    def pid(self):
        with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children", encoding="ascii") as children:
            return int(children.read())


@test
def the_programs_need_nothing_but_the_image():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    subprocess.run(["make", "dist"], cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
    root = scratch("root")
    config, tar = opened(image(glob.glob(f"{ROOT}/build/dist/*.tar.gz")[0]))
    tar.extractall(root)
    contains(subprocess.run(["chroot", root, *config["config"]["Cmd"], "--version"], capture_output=True, text=True,
                            check=True).stdout, "etcd.c Version")
    server = Container(root).start()
    ctl(server, "put", "a", "b")
    inside = subprocess.run(["chroot", root, "/usr/local/bin/etcdctl", "--endpoints", f"localhost:{server.port}", "get", "a"],
                            capture_output=True, text=True, check=True)
    equal(inside.stdout, "a\nb\n")
    os.kill(server.pid(), signal.SIGTERM)
    equal(server.process.wait(30), 0)
    # The files are those of the other builds, checksums included.
    equal(ctl(Server(data_dir=f"{root}/var/lib/etcd").start(), "get", "a")[1], "a\nb\n")


run()
