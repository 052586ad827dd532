"""Writes two records to a topic by gRPC, and reads the topic to its end as a member of a group."""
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
        print(f"written to partition {r.partition} at offset {r.offset}")

    request = messages.ConsumeRequest(group="python-readers", topics=["greetings"], until_end=True)
    for answer in records.Consume(iter([request])):
        print("read", answer.record.value.decode())
