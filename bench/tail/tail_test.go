package main

import (
	"encoding/binary"
	"reflect"
	"slices"
	"testing"
)

// packet returns a pcap record of a TCP segment.
func packet(nanos uint32, source, destination uint16, payload ...uint32) []byte {
	headers := make([]byte, ethernetBytes+minIPBytes+minTCPBytes)
	headers[ethernetBytes] = 0x45
	tcp := headers[ethernetBytes+minIPBytes:]
	binary.BigEndian.PutUint16(tcp, source)
	binary.BigEndian.PutUint16(tcp[2:], destination)
	tcp[12] = 5 << 4
	data, _ := binary.Append(headers, binary.BigEndian, payload)
	record, _ := binary.Append(nil, binary.NativeEndian, []uint32{0, nanos, uint32(len(data)), uint32(len(data))})
	return append(record, data...)
}

func TestProduceRequestsAreMatchedWithTheirResponses(t *testing.T) {
	const broker, client, other = 9092, 40000, 40001
	const produce, fetch = 0<<16 | 9, 1<<16 | 12
	capture := slices.Concat(make([]byte, fileHeaderBytes),
		packet(10, client, broker, 100, produce, 1),
		packet(20, client, broker, 100, produce, 2),
		packet(30, other, broker, 100, fetch, 1),
		packet(40, broker, other, 4, 1),
		packet(50, broker, client, 8, 1, 0, 4, 2))
	got, err := produceRequests(capture, []string{"9092"})
	if want := []interval{{10, 50}, {20, 50}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
	if _, err := produceRequests(capture[:len(capture)-1], []string{"9092"}); err == nil {
		t.Error("a truncated capture is accepted")
	}
}

func TestEachMomentCountsForItsFirstCause(t *testing.T) {
	got := divide([]interval{{100, 200}}, []activity{
		{interval{0, 150}, syncs, "sync"},
		{interval{140, 160}, collection, "assist"},
		{interval{200, 300}, locks, "later"},
	})
	if want := (shares{syncs: {"sync": 40}, collection: {"assist": 20}, idle: {"": 40}}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
