"""Writes two records to a topic by gRPC, and reads the topic to its end as a member of a group."""
import queue
import sys

import grpc
from streambus.v1 import records_pb2 as messages
from streambus.v1 import records_pb2_grpc as services

address = sys.argv[1] if len(sys.argv) > 1 else "localhost:8080"
with grpc.insecure_channel(address) as channel:
    records = services.RecordServiceStub(channel)

    written = records.Produce(messages.ProduceRequest(topic="greetings", records=[
        messages.Record(key=b"python", value=b"hello from Python"),
        messages.Record(key=b"python", value=b"goodbye from Python"),
    ]))
    for r in written.records:
        if r.HasField("error"):
            sys.exit(r.error.message)
        print(f"written to partition {r.partition} at offset {r.offset}")

    requests = queue.Queue()
    requests.put(messages.ConsumeRequest(group="python-readers", topics=["greetings"], until_end=True, delivery="acknowledged"))
    for response in records.Consume(iter(requests.get, None)):
        if response.HasField("record"):
            print("read", response.record.value.decode())
        elif response.HasField("skipped"):
            print(response.skipped.message, file=sys.stderr)
        elif response.HasField("cursor"):  # all earlier records are processed, so they may be committed
            requests.put(messages.ConsumeRequest(cursor=response.cursor))
    requests.put(None)
