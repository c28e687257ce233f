"""The container image of `make image`: whole by its digests, and its programs run in it as a container's do. The second
needs the archive of `make dist`, which is built where ETCDC_LONG is set."""
import filecmp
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


def image(*archives):
    out = f"{scratch('image')}/image"
    subprocess.run([f"{ROOT}/tools/make-image", *archives, out], check=True, stdout=subprocess.DEVNULL)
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


def small_archive(arch, *files):
    path = f"{scratch('archive')}/etcd.c-1.2.3-linux-{arch}.tar.gz"
    with tarfile.open(path, "w:gz") as archive:
        for name in files:
            member = tarfile.TarInfo(f"etcd.c/{name}")
            member.size = len(arch)
            archive.addfile(member, io.BytesIO(arch.encode()))
    return path


@test
def several_archives_give_one_image_with_a_manifest_for_each():
    archives = [small_archive(arch, "etcd", "licenses/libseccomp-dev") for arch in ("amd64", "arm64")]
    layout = image(*archives)
    with open(f"{layout}/index.json", encoding="utf-8") as index:
        first, second = json.load(index)["manifests"]
    equal((first["mediaType"], first["digest"]), ("application/vnd.oci.image.index.v1+json", second["digest"]))
    manifests = json.loads(blob(layout, first))["manifests"]
    equal([entry["platform"]["architecture"] for entry in manifests], ["amd64", "arm64"])
    for entry in manifests:
        layer = blob(layout, json.loads(blob(layout, entry))["layers"][0])
        with tarfile.open(fileobj=io.BytesIO(layer)) as root:
            for name in ("usr/local/bin/etcd", "usr/share/doc/etcd.c/licenses/libseccomp-dev"):
                equal(root.extractfile(name).read().decode(), entry["platform"]["architecture"])
    with tarfile.open(f"{layout}.tar") as whole:
        equal([entry["RepoTags"][0] for entry in json.load(whole.extractfile("manifest.json"))], ["etcd.c:1.2.3", "etcd.c:1.2.3-arm64"])
    assert filecmp.cmp(f"{layout}.tar", f"{image(*archives)}.tar", shallow=False)
    twice = subprocess.run([f"{ROOT}/tools/make-image", archives[0], archives[0], layout], capture_output=True, check=False)
    equal(twice.returncode, 2)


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
    equal(root.getmember("var/lib/etcd").mode, 0o755, "any user must reach a volume below it")
    with open(f"{layout}/index.json", "rb") as one, open(f"{image(path)}/index.json", "rb") as two:
        equal(one.read(), two.read())
    with tarfile.open(f"{layout}.tar") as whole:
        manifest = json.load(whole.extractfile("manifest.json"))[0]  # for Docker, which reads no index.json
        equal(json.load(whole.extractfile(manifest["Config"])), config)
        equal(gzip.decompress(whole.extractfile(manifest["Layers"][0]).read()), root.fileobj.getvalue())
        equal(manifest["RepoTags"], ["etcd.c:1.2.3-1.abc", "etcd.c:3.7.5-c1.2.3_1.abc"])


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
