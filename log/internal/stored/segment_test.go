package stored

import "testing"

// The expected value is FNV-1a of 'e', the topic ID, the partition and the base offset.
func TestSegmentHashIsThatOfEarlierReleases(t *testing.T) {
	s := Segment{Base: 3, Bytes: 100}
	got := s.Hash(tp{Topic: [16]byte{1}, Partition: 2})
	const want uint64 = 0xfa94ae1ac3ae5c3e
	if got != want {
		t.Errorf("the hash is %#x, want %#x", got, want)
	}
}
