"""Each record is in the table once, whatever happens to the export, its requests or the cluster."""

import contextlib
import itertools
import queue
import shutil
import threading

from confluent_kafka import Consumer, TopicPartition

from tests.harness import nodes
from tests.tables.proxy import answer, at_first, proxied


def at_commit(scene, action):
    return proxied(scene.lake, at_first(lambda request: request.is_commit, action))


def test_kills_at_every_request(scene):
    """The kill follows each request's effect, first while the table is created and then in a later round."""
    def is_killed_at(step):
        steps, processes = itertools.count(), queue.Queue()

        def handle(request):
            found = request.forward()
            return processes.get().kill() if next(steps) == step else found

        with proxied(scene.lake, handle) as url, scene.started(via=url) as process:
            processes.put(process)
            output = process.communicate(timeout=nodes.DEADLINE_S)[0]
        assert process.returncode in (0, -9), output
        return process.returncode != 0

    for is_new in (True, False):
        for step in itertools.count():
            if is_new:
                scene.table_name = f"killed{step}.orders"
            scene.send()
            if not is_killed_at(step):
                break
            scene.step()
        assert step >= 9, step


def test_lost_and_false_replies(scene):
    for is_applied, reply in [(True, None), (True, answer(500)), (True, answer(409)), (False, None), (False, answer(200))]:
        def handle(request, is_applied=is_applied, reply=reply):
            assert not is_applied or request.forward()[0] == 200
            return reply

        with at_commit(scene, handle) as url:
            scene.step(via=url)


def test_late_commits(scene):
    """A commit that timed out arrives just before its repetition, and again later."""
    held = []

    def handle(request):
        if request.is_commit:
            held.append(request)
            if len(held) == 1:
                return answer(504)
            assert held[0].forward()[0] == 200
        return request.forward()

    scene.step()
    with proxied(scene.lake, handle) as url:
        scene.step(via=url)
    scene.step()
    assert [request.forward()[0] for request in held] == [409, 409]


def test_a_paused_export_is_fenced(scene):
    def overtake(request):
        scene.step()
        return request.forward()

    for is_step in [lambda request: request.is_commit] * 2 + [lambda request: request.path.endswith(".parquet")]:
        with proxied(scene.lake, at_first(is_step, overtake)) as url:
            assert "another writer" in scene.step(via=url)


def test_two_exports_at_once(scene):
    scene.step()
    flags = ("--follow", "--interval", "50ms")
    with scene.started(*flags) as first, scene.started(*flags) as second:
        for _ in range(20):
            scene.send()
            await_rows(scene, first, second)
        for process in (first, second):
            process.terminate()
            assert process.wait() == 0, process.stdout.read()
    scene.step()


def test_follow_outlasts_outages(scene):
    is_down, was_asked = threading.Event(), threading.Event()
    scene.step()
    with (proxied(scene.lake, lambda request: was_asked.set() if is_down.is_set() else request.forward()) as url,
          scene.started("--follow", "--interval", "100ms", via=url) as process):
        scene.send()
        await_rows(scene, process)
        is_down.set()
        assert was_asked.wait(nodes.DEADLINE_S)
        scene.node.stop()
        is_down.clear()
        scene.node.start().wait()
        scene.cli("topic", "add-partitions", scene.name, "--num", "1")
        scene.partitions += 1
        scene.connect()
        scene.send()
        await_rows(scene, process)
    scene.check()


def test_a_failing_registry_is_replaced(scene):
    """Of two addresses, the one that the export chose fails a request and then stays silent."""
    for status in (503, 500, 429):
        lost = []

        def handle(request, lost=lost, status=status):
            request.server = scene.node.registry_address
            if not lost and "/versions" in request.path:
                lost.append(request.headers["Host"])
                return answer(status)
            return None if request.headers["Host"] in lost else request.forward()

        with proxied(scene.lake, handle) as first, proxied(scene.lake, handle) as second:
            assert "trying again" in scene.step("--decode", f"--schema-registry={first},{second}", decode=False)


def test_reused_offsets_after_a_restore(scene):
    """The node returns to a copy of its disk. Its leader epochs then rise past those of the lost records, as in a restore."""
    node, copy = scene.node, scene.node.data.with_name("copy")
    scene.step()
    node.stop()
    shutil.copytree(node.data, copy)
    node.start().wait()
    scene.connect()
    scene.step()
    node.stop()
    shutil.rmtree(node.data)
    copy.rename(node.data)
    node.start().wait().stop().start().wait()
    scene.connect()
    scene.send()
    assert "lost exported records from offset 2" in scene.step()
    assert "lost" not in scene.step()


def test_the_group_only_shows_lag(scene):
    scene.step("--group", "lag")
    for change in [("seek", "lag", "--to", "earliest"), ("delete", "lag")]:
        scene.cli("group", *change)
        scene.step("--group", "lag")
    with contextlib.closing(Consumer({"bootstrap.servers": scene.node.address, "group.id": "lag"})) as consumer:
        assert consumer.committed([TopicPartition(scene.name, 0)], nodes.DEADLINE_S)[0].offset == 6
    scene.cli("export", scene.name, "--group", "files", "--dir", str(scene.node.data.with_name("files")))
    scene.refused(["another reader", "--adopt-group"], "--group", "files")


def await_rows(scene, *processes):
    def has_all():
        for process in processes:
            assert process.poll() is None, process.stdout.read()
        return int(scene.table().current_snapshot().summary["total-records"]) >= len(scene.expected)

    nodes.until(has_all, "the table lacks records")
