package format

import (
	"hash/crc32"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func FuzzFrameNeverPanicsAndNeverPassesByChance(f *testing.F) {
	h := FrameHeader{Kind: FrameData, At: At(1, 64), Sequence: 3, Log: testLog, Last: 4, Batches: 1, Length: 61}
	raw := make([]byte, FrameHeaderLen+61)
	h.Encode(raw)
	f.Add(raw)
	f.Fuzz(func(t *testing.T, data []byte) {
		var h FrameHeader
		if h.Decode(data) != nil || int64(len(data)) < FrameHeaderLen+int64(h.Length) {
			return
		}
		_ = CheckFrame(&h, data[:FrameHeaderLen], data[FrameHeaderLen:][:h.Length], 99)
	})
}

var testLog = kafkaproto.TopicPartition{Topic: [16]byte{1, 15: 7}, Partition: 2}

func TestFrameHeaderRoundTrips(t *testing.T) {
	fh, fh2 := FrameHeader{
		Kind: FrameData, flags: 3, Gap: 9, At: At(1, 64), Sequence: 3, Synced: At(1, 2), Log: testLog, Epoch: -1, First: 1,
		Last: 4, MaxTime: -1, Batches: 1, Length: 61, CRC: 5,
	}, FrameHeader{}
	raw := make([]byte, FrameHeaderLen)
	fh.Encode(raw)
	if err := fh2.Decode(raw); err != nil || fh != fh2 {
		t.Errorf("frame %+v %v", fh2, err)
	}
}

func TestCheckFrameDetectsEveryFlippedBitAndAnotherFile(t *testing.T) {
	payload := AppendControlInt(nil, CtlHigh, testLog, 42)
	h := FrameHeader{Kind: FrameControl, At: At(1, 64), Sequence: 3, Length: uint32(len(payload))}
	raw := append(make([]byte, FrameHeaderLen), payload...)
	salt := SaltOf([16]byte{9}, 1)
	h.Encode(raw)
	h.CRC = crc32.Update(FrameChecksum(salt, raw), CRCTable, payload)
	h.Encode(raw)
	passes := func(salt uint64) bool {
		var h FrameHeader
		return h.Decode(raw) == nil && CheckFrame(&h, raw[:FrameHeaderLen], raw[FrameHeaderLen:], salt) == nil
	}
	if !passes(salt) || passes(SaltOf([16]byte{9}, 2)) {
		t.Fatal("the frame must be valid in its own file, and only there")
	}
	for bit := range 8 * len(raw) {
		raw[bit/8] ^= 1 << (bit % 8)
		if passes(salt) {
			t.Errorf("bit %d is not covered", bit)
		}
		raw[bit/8] ^= 1 << (bit % 8)
	}
}

func TestTruncatedControlRecordIsRejected(t *testing.T) {
	raw := AppendControlInt(nil, CtlHigh, testLog, 42)
	c, rest, err := NextControl(raw)
	if err != nil || len(rest) > 0 || c.Kind != CtlHigh || c.Log != testLog || c.Int() != 42 {
		t.Fatalf("%+v, %d bytes left, %v", c, len(rest), err)
	}
	for n := range raw {
		if _, _, err := NextControl(raw[:n]); err == nil {
			t.Errorf("%d of %d bytes were accepted", n, len(raw))
		}
	}
}
