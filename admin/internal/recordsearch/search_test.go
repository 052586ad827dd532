package recordsearch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
	"github.com/streambus/streambus/kafkaproto"
)

// The tests of package admin/ui compare the pages of random searches with a model, through this package.

func TestCursorOfAnotherTopicIsRejected(t *testing.T) {
	var c cursor
	for _, text := range []string{c.encode(), "x", c.Cursor.String()} {
		if err := c.decode(text, 1); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestInvalidRequestIsRejectedBeforeAnyRead(t *testing.T) {
	for name, request := range map[string]*v1.SearchRequest{
		"negative count":   {Count: -1},
		"large count":      {Count: maxCount + 1},
		"unknown order":    {Order: "latest"},
		"another order":    {Order: "oldest", Cursor: (&cursor{}).encode()},
		"negative found":   {Cursor: (&cursor{Found: -1}).encode()},
		"range has no end": {Cursor: (&cursor{Ranges: Ranges{0: {End: operations.NoEnd}}}).encode()},
	} {
		if err := Run(t.Context(), request, Topic{}, func(*v1.SearchResponse) error { return nil }); !errors.Is(err, kafkaproto.ErrInvalidRequest) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// unreadableTopic has 250 offsets without a match. Each scan of it finds a gap, and a record that it cannot decode.
type unreadableTopic struct{ scans int }

func (*unreadableTopic) Resolve(context.Context, *v1.ReadRequest) (Ranges, *timetext.Range, error) {
	return Ranges{0: {End: 250}}, nil, nil
}

func (u *unreadableTopic) Scan(_ context.Context, _ Ranges, _ *timetext.Range, send func(*v1.ReadResponse) error) error {
	u.scans++
	name := fmt.Sprint(u.scans)
	return errors.Join(
		send(&v1.ReadResponse{Progress: &v1.ReadProgress{Skipped: &v1.SkippedOffsets{Message: name}}}),
		send(&v1.ReadResponse{Progress: &v1.ReadProgress{Undecoded: new(int64(1)), DecodeError: &name}}),
	)
}

func TestProgressReportsWhatEveryWindowHasMissed(t *testing.T) {
	topic := &unreadableTopic{}
	var last *v1.SearchProgress
	var gaps []string
	err := Run(t.Context(), &v1.SearchRequest{}, Topic{Source: topic}, func(m *v1.SearchResponse) error {
		last = m.Progress
		if last.Skipped != nil {
			gaps = append(gaps, last.Skipped.Message)
		}
		return nil
	})
	if err != nil || topic.scans < 2 || len(slices.Compact(gaps)) != topic.scans {
		t.Fatalf("%d scans have reported the gaps %q: %v", topic.scans, gaps, err)
	}
	if last.GetUndecoded() != int64(topic.scans) || last.GetDecodeError() != "1" || last.Cursor != "" {
		t.Errorf("after %d scans: %v", topic.scans, last)
	}
}
