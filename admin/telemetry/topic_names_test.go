package telemetry

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestLogLinesNameKnownTopics(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	m := New(slog.New(slog.NewTextHandler(&out, nil)))
	expect := func(id kafkaproto.TopicID, name string) {
		t.Helper()
		out.Reset()
		m.PartitionEvents().Moved(kafkaproto.TopicPartition{Topic: id, Partition: 1}, "/data")
		if want := `directory" ` + name + "log=" + id.String() + "-1 dir=/data\n"; !strings.HasSuffix(out.String(), want) {
			t.Errorf("got %q, want suffix %q", &out, want)
		}
	}
	metadata := source(t).Image
	orders, _ := metadata().Topic("orders")
	expect(orders.ID, "") // the quorum is not open yet
	m.ResolveTopicNames(metadata)
	expect(orders.ID, "topic=orders ")
	expect(kafkaproto.TopicID{0xde, 0xad}, "")
}
