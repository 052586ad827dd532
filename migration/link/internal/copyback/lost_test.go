package copyback

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/internal/offsetmap"
)

// The source has lost the 10 copies at its offsets 100 to 109, and has stored the next batch at offset 100.
func TestBatchBelowTheMarkStopsThePartition(t *testing.T) {
	builder := kafkaproto.NewBuilder()
	builder.BaseOffset = 100
	builder.ProducerID = 7
	builder.BaseSequence = 10
	var digest recordDigest
	for range 50 {
		builder.Append(kafkaproto.Record{})
		digest.add(kafkaproto.Record{})
	}
	batch, err := builder.Batch()
	if err != nil {
		t.Fatal(err)
	}
	s := &sender{copier: &Copier{}}
	for name, notice := range map[string]func(*outgoing) error{
		"acknowledgement": func(p *outgoing) error { return s.produced(p, &kmsg.ProduceResponseTopicPartition{BaseOffset: 100}) },
		"read": func(p *outgoing) error {
			return s.verifyBatches(p, &kmsg.FetchResponseTopicPartition{RecordBatches: batch, HighWatermark: 150})
		},
	} {
		p := &outgoing{target: Target{Producer: 7}, sent: &sentBatch{}}
		p.mark = &Mark{Next: 110, At: 110, Records: 10, Map: offsetmap.Map{{Local: 110, Copy: 110, Records: 10}}, Pending: []pendingBatch{{Next: 160, Records: 50, Digest: uint64(digest)}}}
		err := notice(p)
		if stored := p.encode().mark(); err != nil || !p.unstored || !stored.Lost || stored.Next != 110 {
			t.Errorf("%s: %v: the mark is %+v", name, err, stored)
		}
		p.stored(1)
		if !p.hasWork() || !copying.IsStopped(p.checkLost()) {
			t.Errorf("%s: the partition does not stop", name)
		}
	}
}

func TestDescendingMapOfEarlierReleaseCountsAsALoss(t *testing.T) {
	stored := func(_ context.Context, list []Entry) ([]Entry, error) {
		list[0].Value = []byte(`{"next":160,"at":150,"records":60,"map":[100,0,0,0,100,0,10,10,10,0,-10,0,50,50,50]}`)
		list[1].Value = []byte(`{"next":1,"at":1,"records":1,"map":[0,0,0,1,1,1]}`)
		return list, nil
	}
	marks, err := ReadMarks(t.Context(), stored, []string{"lost", "intact", "none"})
	if err != nil || !marks[0].ForTopic(kafkaproto.TopicID{1}).Lost || marks[1].Lost || marks[2] != nil {
		t.Errorf("%v: %+v", err, marks)
	}
}
