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
      for (var r : written.getRecordsList()) {
        if (r.hasError()) {
          throw new IllegalStateException(r.getError().getMessage());
        }
        System.out.printf("written to partition %d at offset %d%n", r.getPartition(), r.getOffset());
      }

      var end = new CompletableFuture<Void>();
      var requests = new CompletableFuture<StreamObserver<ConsumeRequest>>();
      var stream = RecordServiceGrpc.newStub(channel).consume(new StreamObserver<ConsumeResponse>() {
        public void onNext(ConsumeResponse response) {
          if (response.hasRecord()) {
            System.out.println("read " + response.getRecord().getValue().toStringUtf8());
          } else if (response.hasSkipped()) {
            System.err.println(response.getSkipped().getMessage());
          } else if (response.hasCursor()) { // all earlier records are processed, so they may be committed
            requests.join().onNext(ConsumeRequest.newBuilder().setCursor(response.getCursor()).build());
          }
        }

        public void onError(Throwable error) {
          end.completeExceptionally(error);
        }

        public void onCompleted() {
          end.complete(null);
        }
      });
      stream.onNext(ConsumeRequest.newBuilder().setGroup("java-readers").addTopics("greetings").setUntilEnd(true).setDelivery("acknowledged").build());
      requests.complete(stream);
      end.get();
    } finally {
      channel.shutdownNow();
    }
  }

  private static Record record(String text) {
    return Record.newBuilder().setKey(ByteString.copyFromUtf8("java")).setValue(ByteString.copyFromUtf8(text)).build();
  }
}
