"""librdkafka for tests/chaos/parts/key_order/workers.py, which describes the arguments and the output."""

import os
import sys
import threading
import time
import traceback

from confluent_kafka import AcknowledgeType, Consumer, ShareConsumer

BROKERS, TOPIC, GROUP, MODE, COUNT, WORK_MS = sys.argv[1:]
OUTCOMES = {"accept": AcknowledgeType.ACCEPT, "release": AcknowledgeType.RELEASE, "reject": AcknowledgeType.REJECT}
POLL_S = 1


def run(number):
    config = {"bootstrap.servers": BROKERS, "group.id": GROUP}
    if MODE == "consumer":
        consumer = Consumer(config | {"auto.offset.reset": "earliest"})
        consumer.subscribe([TOPIC])
        while True:
            if (message := consumer.poll(POLL_S)) is not None:
                work(number, *received(number, [message]))

    is_explicit = MODE == "explicit"
    consumer = ShareConsumer(config | ({"share.acknowledgement.mode": "explicit"} if is_explicit else {}))
    consumer.subscribe([TOPIC])
    while True:
        messages = received(number, list(consumer.poll(POLL_S)))
        for message in messages:
            outcome = work(number, message)
            if is_explicit:
                consumer.acknowledge(message, OUTCOMES[outcome])
        if is_explicit and messages:
            consumer.commit_sync()
            os.write(1, f"{now_us()} {number} committed\n".encode())


def received(number, messages):
    at_us = now_us()
    assert not any(message.error() for message in messages), [message.error() for message in messages]
    os.write(1, b"".join(line(at_us, number, "got", message) for message in messages))
    return messages


def work(number, message):
    time.sleep(int(WORK_MS) / 1000)

    outcome = "accept"
    if MODE == "explicit":
        plan = chr(message.value()[0])
        outcome = "reject" if plan == "r" else "release" if message.delivery_count() <= int(plan) else "accept"
    os.write(1, line(now_us(), number, outcome, message))
    return outcome


def line(at_us, number, event, message):
    return f"{at_us} {number} {event} {message.partition()} {message.offset()} ".encode() + (message.key() or b"-") + b" " + message.value() + b"\n"


def now_us():
    return time.time_ns() // 1000


def end_process(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = end_process
threads = [threading.Thread(target=run, args=(number,)) for number in range(int(COUNT))]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
