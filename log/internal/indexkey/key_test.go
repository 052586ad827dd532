package indexkey

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

var testLog = kafkaproto.TopicPartition{Topic: [16]byte{3, 15: 7}, Partition: 4}

func TestKeyRoundTrips(t *testing.T) {
	k := OfOffset(nil, Entry, testLog, 1<<40)
	if id, o, err := DecodeOffset(k); err != nil || id != testLog || o != 1<<40 {
		t.Errorf("key %v %d %v", id, o, err)
	}
}

func TestKeysOfALogAreContiguousAndInOffsetOrder(t *testing.T) {
	keys := [][]byte{OfLog(nil, Entry, testLog)}
	for _, o := range []kafkaproto.Offset{0, 255, 256, math.MaxInt64} {
		keys = append(keys, OfOffset(nil, Entry, testLog, o))
	}
	next := testLog
	next.Partition++
	keys = append(keys, AfterLog(nil, Entry, testLog), OfLog(nil, Entry, next))
	if !slices.IsSortedFunc(keys, bytes.Compare) {
		t.Errorf("keys %x", keys)
	}
	if !slices.IsSorted(LogKinds) {
		t.Errorf("kinds %q", LogKinds)
	}
}
