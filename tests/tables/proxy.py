"""Stands between an export and the lake, so that a scenario can act at an exact request."""

import contextlib
import json
import threading
from dataclasses import dataclass
from email.message import Message
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass
class Request:
    server: str
    method: str
    path: str
    headers: Message
    body: bytes

    @property
    def is_for_catalog(self):
        return self.path.startswith("/v1/")

    @property
    def is_commit(self):
        return self.method == "POST" and "/tables/" in self.path

    def forward(self):
        with contextlib.closing(HTTPConnection(self.server.removeprefix("http://"), timeout=120)) as connection:
            connection.request(self.method, self.path, self.body, dict(self.headers))
            response = connection.getresponse()
            return response.status, response.read(), {name: response.headers[name] for name in ("ETag", "Last-Modified") if name in response.headers}


def answer(status, **body):
    return status, json.dumps(body).encode(), {}


def at_first(matches, action):
    """A handler that gives `action` the first matching request. `proxied` fails if none came."""
    def handle(request):
        if matches(request) and handle.unused.acquire(blocking=False):
            return action(request)
        return request.forward()

    handle.unused = threading.Lock()
    return handle


@contextlib.contextmanager
def proxied(lake, handle):
    """Yields one URL for the catalog and the store. `handle` returns a request's answer, or None to drop the connection."""
    errors = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            length = int(self.headers.get("Content-Length", 0))
            request = Request(lake.url if self.path.startswith("/v1/") else lake.store, self.command, self.path, self.headers, self.rfile.read(length))
            try:
                found = len(request.body) == length and handle(request)
            except Exception as error:
                errors.append(error)
                found = answer(400)
            if found:
                status, body, headers = found
                with contextlib.suppress(ConnectionError):
                    self.send_response(status)
                    for name, value in {**headers, "Content-Length": len(body)}.items():
                        self.send_header(name, value)
                    self.end_headers()
                    self.wfile.write(body)

        do_POST = do_PUT = do_GET

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = False
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            if errors:
                raise errors[0]
    assert not hasattr(handle, "unused") or handle.unused.locked(), "the awaited request did not come"
