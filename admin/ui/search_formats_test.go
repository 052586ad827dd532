package ui

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/kafkaproto"
)

func TestSearchFindsSchemalessFormats(t *testing.T) {
	var noRegistry *schemas.Registry
	decode := WithSchemalessFormats(noRegistry.NewDecoder(t.Context()))
	msgPack := &kgo.Record{Value: []byte("\x83\xa5total\xcd\x30\x39\xa4paid\xc3\xa1f\xca\x49\x96\xb4\x38")}
	protobuf := &kgo.Record{Key: []byte("\x08\x96\x01"), Value: []byte("\x08\xb9\x60\x10\x01\x10\x02")}
	commit := &kgo.Record{
		Topic: kafkaproto.OffsetsTopic,
		Key:   (&kmsg.OffsetCommitKey{Version: 1, Group: "billing", Topic: "orders"}).AppendTo(nil),
		Value: (&kmsg.OffsetCommitValue{Version: 3, Offset: 12345}).AppendTo(nil),
	}
	for _, c := range []struct {
		record          *kgo.Record
		filter          string
		matched, warned bool
	}{
		{msgPack, "12345 true 1234567 value.total>100 value.paid=true", true, false},
		{msgPack, "-12345", false, false},
		{protobuf, "12345 key:150 value.1=12345 value.2.1=2 -777 -value.3=1", true, false},
		{protobuf, "value.total=12345", false, true},
		{commit, "OffsetCommit key:billing value.Offset=12345 -shipping", true, false},
		{&kgo.Record{Value: []byte(strings.Repeat("\x08\x01", maxNodes) + "\x08\xb9\x60")}, "12345", false, true},
		{&kgo.Record{Value: []byte(strings.Repeat("\x08\x01", maxSearchedBinary))}, "12345", false, true},
		{&kgo.Record{Value: []byte("\xff\x01ab")}, "ab 0xff01 -0xff02", true, false},
	} {
		f, err := recordfilter.Parse(c.filter)
		if err != nil {
			t.Fatal(err)
		}
		r := c.record
		matched, err := recordfilter.Match(f, r.Key, r.Value, r.Headers, func(key bool) ([][]byte, error) { return decode(r, key) })
		if matched != c.matched || (err != nil) != c.warned {
			t.Errorf("%s: %v, %v", c.filter, matched, err)
		}
	}
}
