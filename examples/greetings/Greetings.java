import com.google.protobuf.ByteString;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.stub.StreamObserver;
import java.util.concurrent.CompletableFuture;
import streambus.v1.RecordServiceGrpc;
import streambus.v1.Records.ConsumeRequest;
import streambus.v1.Records.ConsumeResponse;
import streambus.v1.Records.ProduceRequest;
import streambus.v1.Records.Record;

/** Writes two records to a topic by gRPC, and reads the topic to its end as a member of a group. */
public class Greetings {
  public static void main(String[] args) throws Exception {
    String address = args.length > 0 ? args[0] : "localhost:8080";
    ManagedChannel channel = ManagedChannelBuilder.forTarget(address).usePlaintext().build();
    try {
      var written = RecordServiceGrpc.newBlockingStub(channel).produce(ProduceRequest.newBuilder().setTopic("greetings")
          .addRecords(record("hello from Java")).addRecords(record("goodbye from Java")).build());
      written.getRecordsList().forEach(r -> System.out.printf("written to partition %d at offset %d%n", r.getPartition(), r.getOffset()));

      var end = new CompletableFuture<Void>();
      var requests = RecordServiceGrpc.newStub(channel).consume(new StreamObserver<ConsumeResponse>() {
        public void onNext(ConsumeResponse answer) {
          System.out.println("read " + answer.getRecord().getValue().toStringUtf8());
        }

        public void onError(Throwable error) {
          end.completeExceptionally(error);
        }

        public void onCompleted() {
          end.complete(null);
        }
      });
      requests.onNext(ConsumeRequest.newBuilder().setGroup("java-readers").addTopics("greetings").setUntilEnd(true).build());
      requests.onCompleted();
      end.get();
    } finally {
      channel.shutdownNow();
    }
  }

  private static Record record(String text) {
    return Record.newBuilder().setKey(ByteString.copyFromUtf8("java")).setValue(ByteString.copyFromUtf8(text)).build();
  }
}
