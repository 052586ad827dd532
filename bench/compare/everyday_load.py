"""The loads of EverydayLoad.java with librdkafka, and the same input and output."""
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition


def rate(seconds, step, finish=lambda: None):
    step(0)
    finish()
    began, operations = time.monotonic(), 0
    while time.monotonic() - began < seconds:
        operations += 1
        step(operations)
    finish()
    return operations / (time.monotonic() - began)


def check(error, _=None):
    if error:
        raise KafkaException(error)


def produce(topic, seconds, properties, waits):
    producer = Producer({**properties, "on_delivery": check})
    value = bytes(1000)

    def step(n):
        while True:
            try:
                producer.produce(topic, value)
                break
            except BufferError:
                producer.poll(0.1)
        if waits:
            producer.flush()
        elif n % 1000 == 0:
            producer.poll(0)

    return rate(seconds, step, producer.flush)


def commit(topic, seconds, properties):
    consumer = Consumer(properties)
    result = rate(seconds, lambda n: check(consumer.commit(offsets=[TopicPartition(topic, 0, n)], asynchronous=False)[0].error))
    consumer.close()
    return result


LOADS = {"stream": lambda *args: produce(*args, False), "wait": lambda *args: produce(*args, True), "commit": commit}

for line in sys.stdin:
    load, name, millis, *pairs = line.split()
    print(LOADS[load](name, int(millis) / 1000, dict((pair.split("=") for pair in pairs), log_level=4)), flush=True)
