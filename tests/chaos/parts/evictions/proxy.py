"""A TCP proxy on loopback whose connections a test can close."""

import asyncio
import enum
import functools
import math
import socket
import struct
import threading
import time
from collections.abc import Coroutine


class Close(enum.Enum):
    FIN = enum.auto()
    RST = enum.auto()


class Proxy:
    """Forwards each of `ports` on `host` to the same port on 127.0.0.1. The server sees `host` as the client's address."""

    def __init__(self, host: str, ports: list[int]) -> None:
        self.host, self.ports = host, ports
        self.servers: list[asyncio.Server] = []
        self.ends: set[End] = set()
        # When each connection was accepted, by `time.monotonic`.
        self.accepted_at: list[float] = []

    def start(self) -> None:
        async def listen() -> None:
            for port in self.ports:
                self.servers.append(await _loop.create_server(functools.partial(Accepted, self, port), self.host, port))
        _run(listen())

    def first_accepted_after(self, since: float) -> float:
        return next((at for at in self.accepted_at if at > since), math.inf)

    def reset(self, how: Close) -> None:
        """Closes every connection, towards both sides."""
        async def close() -> None:
            for end in list(self.ends):
                end.close(how)
        _run(close())

    def stop(self, how: Close) -> None:
        """Likewise, and refuses new connections."""
        async def close() -> None:
            while self.servers:
                self.servers.pop().close()
        _run(close())
        self.reset(how)


class End(asyncio.Protocol):
    """One of the two sockets of a forwarded connection. It passes a close on as it came. It has no flow control, so loads must be light."""

    def __init__(self, proxy: Proxy, other: "End | None" = None) -> None:
        self.proxy, self.other = proxy, other

    def connection_made(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self.proxy.ends.add(self)

    def data_received(self, data: bytes) -> None:
        if not self.other.transport.is_closing():
            self.other.transport.write(data)

    def connection_lost(self, error: Exception | None) -> None:
        self.proxy.ends.discard(self)
        if self.other:
            self.other.close(Close.RST if error else Close.FIN)

    def close(self, how: Close) -> None:
        if self.transport.is_closing():
            return
        if how is Close.RST:
            self.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.transport.close()


class Accepted(End):
    def __init__(self, proxy: Proxy, port: int) -> None:
        super().__init__(proxy)
        self.port = port

    def connection_made(self, transport: asyncio.Transport) -> None:
        super().connection_made(transport)
        self.proxy.accepted_at.append(time.monotonic())
        transport.pause_reading()
        self.connecting = _loop.create_task(self.connect())

    async def connect(self) -> None:
        try:
            _, self.other = await _loop.create_connection(lambda: End(self.proxy, self), "127.0.0.1", self.port, local_addr=(self.proxy.host, 0))
        except OSError:
            return self.close(Close.RST)

        if self.transport.is_closing() or not self.proxy.servers:
            self.other.close(Close.RST)
        else:
            self.transport.resume_reading()


def _run(coroutine: Coroutine) -> None:
    asyncio.run_coroutine_threadsafe(coroutine, _loop).result()


_loop = asyncio.new_event_loop()
threading.Thread(target=_loop.run_forever, daemon=True).start()
