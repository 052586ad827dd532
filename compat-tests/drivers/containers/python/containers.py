"""Starts the image with Python's module: ../README.md."""

import sys

from testcontainers.community.kafka import KafkaContainer


def start(image, mode):
    """Starts a container. The module copies its script into one whose shell waits for that file, and that finds it empty at times: it ends
    at once then, without a word, and is started again."""
    for attempts_left in range(4, -1, -1):
        kafka = KafkaContainer(image)
        if mode == "kraft":
            kafka.with_kraft()
        try:
            kafka.start()
            return kafka
        except RuntimeError:
            container = kafka.get_wrapped_container()
            said = container.logs().decode(errors="replace")
            container.reload()
            ended_at_once = container.attrs["State"]["ExitCode"] == 0 and not said
            if not ended_at_once or attempts_left == 0:
                print("the container says:", said, file=sys.stderr)
                raise
            print(mode, "is started again, as its script was empty", file=sys.stderr)
            kafka.stop()


image, modes = sys.argv[1], sys.argv[2:]
started = []
for mode in modes:
    kafka = start(image, mode)
    started.append(kafka)
    print(mode, kafka.get_wrapped_container().id, kafka.get_bootstrap_server(), flush=True)
sys.stdin.read()
for kafka in started:
    kafka.stop()
