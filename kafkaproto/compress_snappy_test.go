package kafkaproto

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/s2"
)

// Java's and librdkafka's consumers fail on S2's repeat codes, which a Go producer writes if it uses the wrong encoder.
func TestS2IsRejectedAsSnappyButStaysReadable(t *testing.T) {
	value := bytes.Repeat([]byte("a match of more than 64 bytes continues with a repeat code"), 10)
	records := build(t, CodecNone, Record{Value: value}).RecordBytes()
	opts := ValidateOptions{BeforeMax: NoTimestampLimit, AfterMax: NoTimestampLimit}
	if err := rawBatch(CodecSnappy, s2.EncodeSnappy(nil, records)).Validate(opts); err != nil {
		t.Fatal(err)
	}
	//lint:ignore SA1019 producers still use this encoder
	b := rawBatch(CodecSnappy, s2.Encode(nil, records))
	if err := b.Validate(opts); Code(err) != ErrInvalidRecord.Num {
		t.Errorf("validation: got %v, want INVALID_RECORD", err)
	}
	if got := copied(t, b); len(got) != 1 || !bytes.Equal(got[0].Value, value) {
		t.Errorf("the stored batch has %d records, or another value", len(got))
	}
}
