"""Transactions with confluent-kafka."""

import threading
import time

import confluent_kafka as ck

import base


def flush(producer, failures):
    if producer.flush(60):
        raise TimeoutError("records are still on the way after a minute")
    if failures:
        raise ck.KafkaException(failures[0])


def send(producer, topic, records):
    """Give [partition, offset] of each record when all are acknowledged."""
    offsets, failures = [None] * len(records), []

    def delivered(i):
        def told(error, message):
            if error:
                failures.append(error)
            else:
                offsets[i] = [message.partition(), message.offset()]
        return told

    for i, r in enumerate(records):
        fields = {} if r.get("partition") is None else {"partition": r["partition"]}
        if r.get("timestamp") is not None:
            fields["timestamp"] = r["timestamp"]
        producer.produce(
            topic, value=base.decode(r.get("value")), key=base.decode(r.get("key")),
            headers=[(k, base.decode(v)) for k, v in r.get("headers") or []], on_delivery=delivered(i), **fields)
    flush(producer, failures)
    return offsets


class Txn(base.Txn):
    def __init__(self, config, transactional_id, timeout_ms):
        self.config = config
        self.groups = {}  # the metadata of each group
        self.producer = ck.Producer({**config, "transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms})
        self.producer.init_transactions(base.TIMEOUT_S)

    def begin(self):
        self.producer.begin_transaction()

    def produce(self, topic, records):
        return send(self.producer, topic, records)

    def add_offsets(self, group, offsets):
        if group not in self.groups:
            consumer = ck.Consumer({**self.config, "group.id": group})
            self.groups[group] = consumer.consumer_group_metadata()
            consumer.close()
        self.producer.send_offsets_to_transaction(
            [ck.TopicPartition(t, p, o) for t, p, o in offsets], self.groups[group], base.TIMEOUT_S)

    def commit(self):
        self.producer.commit_transaction(base.TIMEOUT_S)

    def abort(self):
        self.producer.abort_transaction(base.TIMEOUT_S)

    def close(self):
        self.producer = None


FENCED = {ck.KafkaError._FENCED, ck.KafkaError.PRODUCER_FENCED, ck.KafkaError.INVALID_PRODUCER_EPOCH}


class Mover:
    """Reads transfer orders as a member of a group and writes the two movements of each in one transaction with the offset
    of the order. Writes down how each ended.
    """

    def __init__(self, config, path, name, transactional_id, group, input, topic, partitions, timeout_ms, session_timeout_ms):
        self.config = {**config, "client.id": name}
        self.name, self.group, self.input, self.topic = name, group, input, topic
        self.transactional_id, self.partitions = transactional_id, partitions
        self.timeout_ms, self.session_ms = timeout_ms, session_timeout_ms
        self.out = open(path, "w", buffering=1)
        self.tries = 0
        self.member = None  # the group's metadata of the last assignment
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self):
        """Begin anew with new clients after an error that these can't get over. One whose successor has begun ends."""
        while not self.ending.is_set():
            try:
                self._session()
            except Exception as e:
                error = e.args[0] if isinstance(e, ck.KafkaException) else None
                if error is not None and error.code() in FENCED:
                    self._note("fenced", e)
                    return
                self._note("again", e)
        self._note("stopped")

    def _note(self, *words):
        self.out.write(" ".join(str(w).replace("\n", " ") for w in words) + "\n")

    def _session(self):
        producer = ck.Producer({
            **self.config, "transactional.id": self.transactional_id, "transaction.timeout.ms": self.timeout_ms,
            "linger.ms": 0, "metadata.recovery.strategy": "none"})  # docs/clients.md says why
        producer.init_transactions(base.TIMEOUT_S)
        consumer = ck.Consumer({
            **self.config, "group.id": self.group, "enable.auto.commit": False, "auto.offset.reset": "earliest",
            "partition.assignment.strategy": "range", "session.timeout.ms": self.session_ms,
            "heartbeat.interval.ms": self.session_ms // 3,
            "isolation.level": "read_committed", "fetch.wait.max.ms": 250})
        try:
            # With callbacks a rebalance waits for poll, and what is committed is of the generation in which the order came.
            consumer.subscribe([self.input], on_assign=self._assigned, on_revoke=lambda consumer, partitions: None)
            while not self.ending.is_set():
                order = consumer.poll(0.1)
                if order is None:
                    continue
                if order.error():
                    self._note("poll", order.error())
                elif not self._move(producer, order):
                    self._rewind(consumer)
        finally:
            consumer.close()

    def _assigned(self, consumer, partitions):
        self.member = consumer.consumer_group_metadata()

    def _move(self, producer, order):
        """Say whether the order is done. What fails is aborted; what can't be aborted either is thrown."""
        n, source, target, amount = (int(word) for word in order.value().split())
        self.tries += 1
        try:
            producer.begin_transaction()
            for account, change in ((source, -amount), (target, amount)):
                producer.produce(
                    self.topic, key=str(account), value="%d %s %d %d" % (n, self.name, self.tries, change),
                    partition=account % self.partitions)
            offsets = [ck.TopicPartition(order.topic(), order.partition(), order.offset() + 1)]
            producer.send_offsets_to_transaction(offsets, self.member, base.TIMEOUT_S)
            self._retried(producer.commit_transaction)
        except ck.KafkaException as e:
            if not e.args[0].txn_requires_abort():
                self._note("unknown", n, self.tries, e)
                raise
            self._retried(producer.abort_transaction)
            self._note("aborted", n, self.tries, e)
            return False
        self._note("committed", n, self.tries)
        return True

    def _retried(self, call):
        """As the library's documentation asks: a call that failed with a retriable error is made again."""
        for _ in range(10):
            try:
                call(base.TIMEOUT_S)
                return
            except ck.KafkaException as e:
                if not e.args[0].retriable():
                    raise
                last = e
                time.sleep(0.1)
        raise last

    def _rewind(self, consumer):
        """Go back to what is committed: the order that was aborted comes again."""
        for p in consumer.committed(consumer.assignment(), base.TIMEOUT_S):
            consumer.seek(ck.TopicPartition(p.topic, p.partition, p.offset if p.offset >= 0 else ck.OFFSET_BEGINNING))

    def stop(self):
        self.ending.set()
        self.thread.join(2 * base.TIMEOUT_S)
        self.out.close()
