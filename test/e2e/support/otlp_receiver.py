"""An OTLP/gRPC trace receiver built on OpenTelemetry's published protocol package, which is installed into build/otlp once."""
import collections
import concurrent.futures
import fcntl
import os
import subprocess
import sys
import threading

import grpc

from harness import ROOT, Skip, free_port

# This is the last release that runs on Debian 12's protobuf.
PACKAGE = "opentelemetry-proto==1.27.0"
DIRECTORY = os.path.join(ROOT, "build/otlp")
WAIT_SECONDS = 60

Span = collections.namedtuple("Span", "name kind trace id parent state flags start end attributes error resource")


def protocol():
    """Returns the modules of the trace service's messages and stubs. Raises Skip if the package is unavailable."""
    target = os.path.join(DIRECTORY, PACKAGE.replace("==", "-"))
    os.makedirs(DIRECTORY, exist_ok=True)
    with open(os.path.join(DIRECTORY, "lock"), "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Concurrent test programs install it once.
        if not os.path.isdir(target):
            done = subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--upgrade", "--target",
                                   target + ".new", PACKAGE], capture_output=True, text=True, timeout=300, check=False)
            if done.returncode != 0:
                raise Skip(f"pip cannot install {PACKAGE}: " + " ".join(done.stderr.split())[:200])
            os.rename(target + ".new", target)
    if target not in sys.path:
        sys.path.insert(0, target)
    try:
        import google.protobuf  # noqa: F401
    except ImportError as error:
        raise Skip("python3-protobuf is not installed") from error
    from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc
    return trace_service_pb2, trace_service_pb2_grpc


def attributes_of(message):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in message.attributes}


class Receiver:
    """A context manager that collects spans. A hanging receiver takes requests and never responds."""

    def __init__(self, is_hanging=False, address=None):
        self.messages, stubs = protocol()
        self.is_hanging = is_hanging
        self.spans = []
        self.received = b""
        self.changed = threading.Condition()
        self.closed = threading.Event()
        self.address = address or f"127.0.0.1:{free_port()}"
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
        stubs.add_TraceServiceServicer_to_server(self, self.server)
        self.server.add_insecure_port(self.address)

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *error):
        self.closed.set()
        self.server.stop(None).wait()

    def Export(self, request, context):
        with self.changed:
            self.received += request.SerializeToString()
            for group in request.resource_spans:
                for span in (span for scope in group.scope_spans for span in scope.spans):
                    error = span.status.message if span.status.code == span.status.STATUS_CODE_ERROR else None
                    self.spans.append(Span(
                        span.name, span.SpanKind.Name(span.kind), span.trace_id.hex(), span.span_id.hex(),
                        span.parent_span_id.hex(), span.trace_state, span.flags, span.start_time_unix_nano,
                        span.end_time_unix_nano, attributes_of(span), error, attributes_of(group.resource)))
            self.changed.notify_all()
        if self.is_hanging:
            self.closed.wait()
        return self.messages.ExportTraceServiceResponse()

    def wait(self, **fields):
        """Waits for a span with these fields, and returns it."""
        def find():
            return next((span for span in self.spans if all(getattr(span, name) == fields[name] for name in fields)), None)
        with self.changed:
            assert self.changed.wait_for(find, WAIT_SECONDS), f"no span has {fields}: {self.spans}"
            return find()

    def children(self, parent):
        with self.changed:
            return {span.name: span for span in self.spans if span.parent == parent.id}
