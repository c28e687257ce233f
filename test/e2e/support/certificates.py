"""A certificate authority for a test, made with openssl, and servers that show what it signed."""
import os
import ssl
import subprocess
import time
import urllib.request

from harness import Server, free_port, scratch


def openssl(folder: str, *args: str) -> None:
    done = subprocess.run(["openssl", *args], cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"openssl {' '.join(args)}: {done.stderr}")


class Authority:
    def __init__(self, name: str = "Test CA", days: int = 30, curve: str | None = "prime256v1") -> None:
        """Without a curve, all keys are RSA keys of 2,048 bits."""
        self.curve = curve
        self.days = str(days)
        self.dir = scratch("certificates")
        self._key("ca")
        # Python 3.13 believes no authority that does not say what its key is for.
        openssl(self.dir, "req", "-x509", "-new", "-key", "ca.key", "-subj", f"/CN={name}", "-days", self.days, "-out", "ca.pem",
                "-addext", "keyUsage=critical,keyCertSign,cRLSign")
        self.ca = os.path.join(self.dir, "ca.pem")

    def _key(self, name: str) -> None:
        if self.curve:
            openssl(self.dir, "ecparam", "-name", self.curve, "-genkey", "-noout", "-out", f"{name}.key")
        else:
            openssl(self.dir, "genrsa", "-out", f"{name}.key", "2048")

    def sign(self, name: str, names: str = "", use: str = "serverAuth,clientAuth", common_name: str = "",
             subject: str = "") -> tuple[str, str]:
        """(certificate, key) as files; `names` as in "IP:127.0.0.1,DNS:localhost". `subject` replaces the common name."""
        self._key(name)
        openssl(self.dir, "req", "-new", "-key", f"{name}.key", "-subj", subject or f"/CN={common_name or name}", "-out", f"{name}.csr")
        with open(os.path.join(self.dir, f"{name}.ext"), "w", encoding="utf-8") as extensions:
            extensions.write(f"extendedKeyUsage={use}\n" + (f"subjectAltName={names}\n" if names else ""))
        openssl(self.dir, "x509", "-req", "-in", f"{name}.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial",
                "-days", self.days, "-extfile", f"{name}.ext", "-out", f"{name}.pem")
        return os.path.join(self.dir, f"{name}.pem"), os.path.join(self.dir, f"{name}.key")

    def sign_until(self, name: str, end: float, names: str = "") -> tuple[str, str]:
        """A client's certificate that is good until that second since 1970; with `names`, a server's."""
        self._key(name)
        openssl(self.dir, "req", "-new", "-key", f"{name}.key", "-subj", f"/CN={name}", "-out", f"{name}.csr")
        with open(os.path.join(self.dir, "brief.cnf"), "w", encoding="utf-8") as out:
            out.write("[ca]\ndefault_ca=d\n[d]\ndatabase=brief.txt\ndefault_md=sha256\npolicy=p\nserial=brief.srl\nx509_extensions=x\n"
                      "[p]\ncommonName=supplied\n[x]\n" +
                      (f"subjectAltName={names}\n" if names else "extendedKeyUsage=clientAuth\n"))
        open(os.path.join(self.dir, "brief.txt"), "w", encoding="utf-8").close()
        until = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(end))
        openssl(self.dir, "ca", "-batch", "-config", "brief.cnf", "-keyfile", "ca.key", "-cert", "ca.pem", "-create_serial", "-outdir", ".",
                *(["-notext", "-startdate", "20200101000000Z"] if names else []), "-enddate", until, "-in", f"{name}.csr", "-out", f"{name}.pem")
        return os.path.join(self.dir, f"{name}.pem"), os.path.join(self.dir, f"{name}.key")

    def revoke(self, *names: str) -> str:
        """A file with the certificates of that name that are good no more, and those of earlier calls."""
        settings = os.path.join(self.dir, "crl.cnf")
        if not os.path.exists(settings):
            open(os.path.join(self.dir, "revoked.txt"), "w", encoding="utf-8").close()
            with open(settings, "w", encoding="utf-8") as out:
                out.write("[ca]\ndefault_ca=d\n[d]\ndatabase=revoked.txt\ndefault_md=sha256\ndefault_crl_days=30\n")
        ours = ("ca", "-config", "crl.cnf", "-keyfile", "ca.key", "-cert", "ca.pem")
        for name in names:
            openssl(self.dir, *ours, "-revoke", f"{name}.pem")
        openssl(self.dir, *ours, "-gencrl", "-out", "revoked.pem")
        return os.path.join(self.dir, "revoked.pem")


class SecureServer(Server):
    """Speaks TLS to clients; `shown` is its certificate, and with `client` it asks for theirs."""

    def __init__(self, authority: Authority, shown: tuple[str, str], client: tuple[str, str] | None = None, **options) -> None:
        super().__init__(**options)
        self.url = self.url.replace("http:", "https:")
        self.authority = authority
        self.client = client
        self.tls = ["--cert-file", shown[0], "--key-file", shown[1]]
        if client:
            self.tls += ["--client-cert-auth", "--trusted-ca-file", authority.ca]

    def command(self) -> list[str]:
        return super().command() + self.tls

    def credentials(self) -> list[str]:
        """For etcdctl and curl alike."""
        mine = ["--cert", self.client[0], "--key", self.client[1]] if self.client else []
        return ["--cacert", self.authority.ca, *mine]

    def get(self, path, method="GET", headers=None, data=None):
        context = ssl.create_default_context(cafile=self.authority.ca)
        if self.client:
            context.load_cert_chain(*self.client)
        request = urllib.request.Request(self.url + path, method=method, headers=headers or {}, data=data)
        with urllib.request.urlopen(request, timeout=30, context=context) as answer:
            return answer.status, answer.headers, answer.read().decode()


class AllPorts(SecureServer):
    """TLS on the port for clients, for other members, for metrics, and for HTTP alone."""

    def __init__(self, authority: Authority, shown: tuple[str, str], binary: str | None = None, flags: tuple[str, ...] = (),
                 splits: bool = True) -> None:
        super().__init__(authority, shown, client=shown, binary=binary, flags=flags)
        self.peer_url = self.peer_url.replace("http:", "https:")
        self.ports = {"grpc": self.port, "http": free_port() if splits else self.port, "metrics": free_port(), "peer": self.peer_port}
        self.flags += ["--peer-cert-file", shown[0], "--peer-key-file", shown[1], "--peer-trusted-ca-file", authority.ca,
                       "--listen-metrics-urls", f"https://127.0.0.1:{self.ports['metrics']}"]
        if splits:
            self.flags += ["--listen-client-http-urls", f"https://127.0.0.1:{self.ports['http']}"]
        self.url = f"https://127.0.0.1:{self.ports['http']}"

    def command(self) -> list[str]:
        grpc = f"https://127.0.0.1:{self.port}"
        return super().command() + ["--listen-client-urls", grpc, "--advertise-client-urls", grpc]

    def curl(self, port: str, path: str, *more: str, seconds: int = 20) -> tuple[str, str]:
        """(version and status, body)"""
        command = ["curl", "-sS", "-m", str(seconds), *self.credentials(), "-w", "\n%{http_version} %{http_code}", *more,
                   f"https://127.0.0.1:{self.ports[port]}{path}"]
        said = subprocess.run(command, capture_output=True, check=False).stdout.decode(errors="replace")
        body, _, status = said.rpartition("\n")
        return status, body
