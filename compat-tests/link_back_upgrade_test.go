package compat

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestReturnOfEarlierReleaseIsFinished interrupts `link back` of the previous release, and repeats it after an upgrade, and after a rollback.
func TestReturnOfEarlierReleaseIsFinished(t *testing.T) {
	parallel(t)
	const records = 20_000
	earlier := programBefore(t)
	source, b := newBroker(t), newBroker(t)
	for _, each := range []*broker{source, b} { // a release refuses to switch from a source with a higher streambus.version
		each.program = earlier
		each.start()
	}
	createTopic(t, source, "orders", 1, "max.message.bytes", "600") // so that the copy has many batches
	mustAt(t, b, "link create old --mode forwarding --from "+source.addr)
	eventuallySucceeds(t, func() error {
		_, err := commandAt(b, "link switch old")
		return err
	})
	producer := openClient(t, b, kgo.DefaultProduceTopic("orders"), kgo.ProducerBatchMaxBytes(512), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for i := range records {
		producer.Produce(t.Context(), kgo.StringRecord(fmt.Sprint(i)), nil)
	}
	noError(t, producer.Flush(t.Context()))
	commitAt(t, producer, "early", "orders", 5)
	commitAt(t, producer, "late", "orders", records-5)

	back := exec.CommandContext(t.Context(), earlier, "link", "back", "old", "-b", b.addr)
	noError(t, back.Start())
	eventually(t, "the copy has begun", func() bool { return endOffsets(t, source, "orders", 1)[0] > 100 })
	b.kill9()
	back.Process.Kill()
	if back.Wait() == nil {
		t.Fatal("the command has ended before it was killed")
	}
	b.program = program
	b.start()
	t.Log(mustAt(t, b, "link back old"))
	wantEachRecordOnce := func() {
		next := 0
		for record := range committed(t, source, "orders", 1) {
			if string(record.Value) != fmt.Sprint(next) {
				t.Fatalf("record %d of the source is %s", next, record.Value)
			}
			next++
		}
		if next != records {
			t.Errorf("the source has %d of %d records", next, records)
		}
	}
	wantEachRecordOnce()
	awaitCommit(t, openClient(t, source), "early", "orders", 5)
	awaitCommit(t, openClient(t, source), "late", "orders", records-5)

	mustAt(t, b, "link back old --cancel")
	b.stop()
	b.program = earlier
	b.start()
	mustAt(t, b, "link back old")
	wantEachRecordOnce()
}
