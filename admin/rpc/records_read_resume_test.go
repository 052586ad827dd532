package rpc

import (
	"testing"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/operations"
)

func TestShorterLogMakesOnlyAResumedReadIncomplete(t *testing.T) {
	for _, resumed := range []bool{false, true} {
		r := &readStream{remaining: map[int32]operations.OffsetRange{0: {Start: 400, End: 700}}}
		r.noteMissing(map[int32]operations.OffsetRange{0: {Start: 400, End: 1000}}, resumed)
		if r.incomplete != resumed {
			t.Errorf("resumed: %v, incomplete: %v", resumed, r.incomplete)
		}
	}
}

func TestCursorAheadOfTheMetadataIsRetriable(t *testing.T) {
	cursor := readcursor.Cursor{Ranges: map[int32]operations.OffsetRange{1: {Start: 5, End: operations.NoEnd}}}
	_, err := new(readStream).resume(&v1.ReadRequest{Follow: true, Cursor: cursor.String()}, &operations.ReadOptions{}, 1)
	if err == nil || Error(err).Code() != connect.CodeUnavailable {
		t.Errorf("got %v", err)
	}
}
