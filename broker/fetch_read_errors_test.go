package broker

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func TestTruncatedFileFailsOnlyItsPartitionOfAFetch(t *testing.T) {
	for name, c := range map[string]struct {
		version             int16
		bytes               int
		tailing, reconnects bool // a tailing consumer's read is not verified, and so fails only while it is sent
	}{
		"verified":        {12, 1 << 10, false, false},
		"packed":          {12, 200 << 10, true, false},
		"sendfile":        {12, 200 << 10, true, true},
		"buffered":        {12, 1 << 10, true, true},
		"down-conversion": {3, 1 << 10, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			b := startBroker(t, onDisk(), withoutMaintenance())
			b.createTopic("t", 2, fmt.Sprint("packing.enable=", name == "packed"))
			cl := b.dial()
			cl.mustProduce("t", 0, "intact")
			cl.mustProduce("t", 1, strings.Repeat("x", c.bytes))
			req := fetchRequest("t", 1, 0)
			req.Version = c.version
			addFetch(req, "t", kafkaproto.TopicID{}, 0, 0)
			if c.tailing {
				roundTrip[*kmsg.FetchResponse](cl, req)
			}
			read := b.partition("t", 1).Read(partition.ReadRequest{MaxBytes: 1 << 20, ReplicaID: -1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}).Read
			spans, err := read.Spans()
			must(t, err)
			span := spans[0]
			must(t, os.Truncate(span.File.Name(), span.Pos+int64(span.Len)/2))
			read.Release()

			if c.reconnects {
				cl.send(req)
				must(t, cl.nc.SetReadDeadline(time.Now().Add(readTimeout)))
				got, err := io.ReadAll(cl.in)
				if os.IsTimeout(err) || len(got) >= 4 && len(got)-4 >= int(binary.BigEndian.Uint32(got)) {
					t.Fatalf("the response is complete, or the connection stays open: %d bytes, %v", len(got), err)
				}
				cl = b.dial()
			}
			want := kafkaproto.ErrKafkaStorageError.Num
			if c.version < 6 {
				want = kafkaproto.ErrNotLeaderOrFollower.Num
			}
			parts := map[int32]kmsg.FetchResponseTopicPartition{}
			for _, topic := range roundTrip[*kmsg.FetchResponse](cl, req).Topics {
				for _, p := range topic.Partitions {
					parts[p.Partition] = p
				}
			}
			if parts[1].ErrorCode != want || parts[0].ErrorCode != 0 || !strings.Contains(string(parts[0].RecordBatches), "intact") {
				t.Errorf("response: %+v", parts)
			}
		})
	}
}
