"""TCP proxies between nodes, which count bytes, delay them and limit their rate."""

import asyncio
import collections
import collections.abc
import contextlib
import socket
import threading
import time

CHUNK_BYTES = 256 << 10
CHUNKS_IN_FLIGHT = 256
NARROW_BYTES_PER_SECOND = 128_000 // 8
NARROW_QUEUE_SECONDS = 0.1
NARROW_SEGMENT_BYTES = 1400
NARROW_BUFFER_BYTES = 16 << 10

# A node and its site.
End = tuple[str, str]


class Links:
    """All proxies of a cluster, in one thread. Within a site they only count."""

    def __init__(self, narrow_site: str | None) -> None:
        self.round_trip = 0.0
        self.narrow_site = narrow_site
        self.sent: collections.Counter[tuple[End, End]] = collections.Counter()
        # For each direction of the narrow site's uplink, when it has sent what it has accepted.
        self.free_at = {True: 0.0, False: 0.0}
        self.tasks: set[asyncio.Task] = set()
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def add(self, client: End, server: End, port: int) -> int:
        """Returns the port at which the client reaches the server's port."""
        listener = self.new_socket(client, server)
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        self.loop.call_soon_threadsafe(self.spawn, self.accept(listener, client, server, port))
        return listener.getsockname()[1]

    def counts(self) -> collections.Counter[tuple[End, End]]:
        """The bytes so far, by sender and receiver."""
        return collections.Counter(dict.copy(self.sent))

    def close(self) -> None:
        async def cancel() -> None:
            for task in self.tasks:
                task.cancel()
            await asyncio.gather(*self.tasks, return_exceptions=True)

        asyncio.run_coroutine_threadsafe(cancel(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()

    def is_narrow(self, one: End, other: End) -> bool:
        return one[1] != other[1] and self.narrow_site in (one[1], other[1])

    def new_socket(self, one: End, other: End) -> socket.socket:
        new = socket.socket()
        new.setblocking(False)
        new.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.is_narrow(one, other):
            # With the segments and buffers of loopback, the window would stay closed for many seconds.
            new.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, NARROW_SEGMENT_BYTES)
            new.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, NARROW_BUFFER_BYTES)
        return new

    def spawn(self, work: collections.abc.Coroutine) -> None:
        task = self.loop.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def accept(self, listener: socket.socket, client: End, server: End, port: int) -> None:
        with listener:
            while True:
                near, _ = await self.loop.sock_accept(listener)
                self.spawn(self.connect(near, client, server, port))

    async def connect(self, near: socket.socket, client: End, server: End, port: int) -> None:
        # A node that stops or closes the connection ends both directions.
        with near, self.new_socket(client, server) as far, contextlib.suppress(OSError, ExceptionGroup):
            await self.loop.sock_connect(far, ("127.0.0.1", port))
            if client[1] != server[1]:
                await asyncio.sleep(self.round_trip)
            async with asyncio.TaskGroup() as group:
                for source, sink, way in ((near, far, (client, server)), (far, near, (server, client))):
                    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_IN_FLIGHT)
                    group.create_task(self.read(source, queue, *way))
                    group.create_task(self.write(sink, queue))

    async def read(self, source: socket.socket, queue: asyncio.Queue, sender: End, receiver: End) -> None:
        is_narrow, is_upload = self.is_narrow(sender, receiver), sender[1] == self.narrow_site
        while True:
            data = await self.loop.sock_recv(source, NARROW_SEGMENT_BYTES if is_narrow else CHUNK_BYTES)
            self.sent[sender, receiver] += len(data)
            leaves = time.monotonic()
            if is_narrow:
                leaves = max(leaves, self.free_at[is_upload]) + len(data) / NARROW_BYTES_PER_SECOND
                self.free_at[is_upload] = leaves
            await queue.put((leaves + (self.round_trip / 2 if sender[1] != receiver[1] else 0), data))
            if not data:
                return
            await asyncio.sleep(leaves - NARROW_QUEUE_SECONDS - time.monotonic())

    async def write(self, sink: socket.socket, queue: asyncio.Queue) -> None:
        while True:
            arrives, data = await queue.get()
            await asyncio.sleep(arrives - time.monotonic())
            if not data:
                raise ConnectionResetError
            await self.loop.sock_sendall(sink, data)
