"""A server whose metrics are read at --listen-metrics-urls, the only place that shows the names of rules."""
import urllib.request

from harness import Server, free_port


class ServerWithMetricsPort(Server):
    def __init__(self, *args, flags=(), **options):
        self.metrics_url = f"http://127.0.0.1:{free_port()}"
        super().__init__(*args, flags=[*flags, "--listen-metrics-urls", self.metrics_url], **options)

    def get(self, path, *args, **options):
        if path != "/metrics":
            return super().get(path, *args, **options)
        with urllib.request.urlopen(self.metrics_url + path, timeout=60) as response:
            return response.status, response.headers, response.read().decode()
