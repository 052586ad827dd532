package broker

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/kafkaproto"
)

func TestFetchPositionsAllocateNothing(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("the checks of this build allocate")
	}
	b := startBroker(t, onDisk(), withoutMaintenance())
	b.createTopic("t", 1)
	b.dial().mustProduce("t", 0, "first", "second")
	c := b.dial()
	frames := [][]byte{frameOf(fetchRequest("t", 0, 0), 1), frameOf(fetchRequest("t", 0, 1), 1)}
	measure := func() float64 {
		return testing.AllocsPerRun(500, func() {
			c.exchange(frames[0])
			c.exchange(frames[1])
		})
	}
	fetched := func() kafkaproto.Offset {
		return b.partition("t", 0).DescribeUnread(2, nil, []int64{diagnosis.NewMember("test", "127.0.0.1").Key()}, time.Time{}).Fetches[0]
	}
	without := measure()
	if offset := fetched(); offset != kafkaproto.NoOffset {
		t.Errorf("the offset %d was recorded before the first query", offset)
	}
	if with := measure(); with > without+1 { // one in each fetch would add two
		t.Errorf("two fetches have %v allocations with positions, and %v without", with, without)
	}
	if offset := fetched(); offset != 0 {
		t.Errorf("the client fetches at %d, want the offset to which it keeps going back", offset)
	}
}
