"""librdkafka's counterpart of java/KeyOrder.java, with the same arguments and output."""

import random
import signal
import sys
import threading
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

bootstrap, members, release_percent = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
stopping = threading.Event()


def share():
    consumer = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": "g", "share.acknowledgement.mode": "explicit"})
    consumer.subscribe(["t"])
    while not stopping.is_set():
        for m in consumer.poll(1):
            begin = time.time_ns() // 1000
            time.sleep(0.02)
            sys.stdout.write(f"run {begin} {time.time_ns() // 1000} {m.partition()} {m.offset()} {m.delivery_count()} {m.key().decode()}\n")
            sys.stdout.flush()
            fails = m.delivery_count() == 1 and random.randrange(100) < release_percent
            consumer.acknowledge(m, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
    consumer.close()


signal.signal(signal.SIGTERM, lambda *_: stopping.set())
threads = [threading.Thread(target=share) for _ in range(members)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
