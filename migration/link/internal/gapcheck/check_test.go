package gapcheck

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	producer  = 7
	writtenAt = 1000
)

// parseLog builds one batch per word, at consecutive offsets. "a,-b" has a value for key a and a tombstone for b, and "_" is a removed record.
// "t:" makes a batch transactional, "@N" gives it a delete horizon. COMMIT and ABORT are markers, HEADER is an emptied one.
func parseLog(t *testing.T, text string) (batches []kafkaproto.Batch, end kafkaproto.Offset) {
	t.Helper()
	markers := map[string]kafkaproto.ControlType{"COMMIT": kafkaproto.ControlCommit, "ABORT": kafkaproto.ControlAbort, "HEADER": kafkaproto.ControlAbort}
	for word := range strings.FieldsSeq(text) {
		word, at, _ := strings.Cut(word, "@")
		horizon := kafkaproto.NoTimestamp
		if n, err := strconv.Atoi(at); err == nil {
			horizon = kafkaproto.Timestamp(n)
		}
		builder := kafkaproto.NewBuilder()
		builder.ProducerID = producer
		word, builder.Transactional = strings.CutPrefix(word, "t:")
		var keep []bool
		for key := range strings.SplitSeq(word, ",") {
			r := kafkaproto.Record{Key: []byte(strings.TrimPrefix(key, "-")), Timestamp: writtenAt}
			if key[0] != '-' {
				r.Value = []byte("value")
			}
			builder.Append(r)
			keep = append(keep, key != "_" && key != "HEADER")
		}
		b, err := builder.Batch()
		if err != nil {
			t.Fatal(err)
		}
		if kind, ok := markers[word]; ok {
			b = kafkaproto.ControlBatch(kind, producer, 0, 0, writtenAt)
		}
		b.SetBaseOffset(end)
		end = b.NextOffset()
		if slices.Contains(keep, true) {
			if b, err = b.AppendFiltered(nil, keep, horizon); err != nil {
				t.Fatal(err)
			}
			batches = append(batches, b)
		} else if b.IsTransactional() {
			batches = append(batches, b.AppendEmptied(nil))
		}
	}
	return batches, end
}

// readerOf returns one batch at a time, followed by a partial one.
func readerOf(batches []kafkaproto.Batch, end kafkaproto.Offset) Reader {
	return func(from kafkaproto.Offset) ([]byte, kafkaproto.Offset, error) {
		for _, b := range batches {
			if b.NextOffset() > from {
				return slices.Concat(b, b[:30]), end, nil
			}
		}
		return nil, end, nil
	}
}

func TestUnreadableBatchAtTheSourceExplainsNothing(t *testing.T) {
	for name, bad := range badbatch.Unreadable(writtenAt) {
		kafkaproto.Batch(bad).SetBaseOffset(2)
		mirror, end := parseLog(t, "k")
		for source, want := range map[string]error{"_ _ _ _ _ k": nil, "_ _ _ _ _ z": ErrExpired} {
			later, sourceEnd := parseLog(t, source)
			in := Input{
				Mirror: readerOf(mirror, end), Source: readerOf(append([]kafkaproto.Batch{bad}, later...), sourceEnd), End: end, MaxKeys: 100,
				Aborted: func(kafkaproto.Batch) (bool, error) { return false, nil },
			}
			if _, err := Check(in); !errors.Is(err, want) {
				t.Errorf("%s, then %s: %v", name, source, err)
			}
		}
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		mirror, source string
		start          kafkaproto.Offset
		recent         bool
		expired        string
		horizon        kafkaproto.Timestamp
	}{
		"gap is unrelated":             {mirror: "a b", source: "a b _ z"},
		"keys superseded":              {mirror: "a b,c,d e", source: "_ _,c,_ _ _ e,d a b"},
		"mirror compacted first":       {mirror: "_ a b", source: "a a b _ z"},
		"tombstone retained":           {mirror: "a b", source: "_ b _ -z@3000 -a@5000", horizon: 5000},
		"tombstone already copied":     {mirror: "a -a b", source: "_ _ b _ z"},
		"key below the log start":      {mirror: "a,b", source: "_,b _ z", start: 1},
		"tombstone expired":            {mirror: "a b", source: "_ b _ z", expired: "tombstone for the key at offset 0"},
		"one of many expired":          {mirror: "a,b,c,d,e", source: "a,_,_,_,_ _ b c e", expired: "tombstone for the key at offset 3"},
		"second tombstone expired":     {mirror: "a -a a", source: "_ _ _ _ z", expired: "tombstone for the key at offset 2"},
		"successor committed":          {mirror: "a", source: "_ _ t:a COMMIT"},
		"successor aborted":            {mirror: "a", source: "_ _ t:a ABORT t:z COMMIT", expired: "tombstone"},
		"successor still open":         {mirror: "a", source: "_ _ t:a", expired: "tombstone"},
		"aborted in the mirror":        {mirror: "t:a ABORT", source: "_ _ _ z"},
		"aborted tombstone":            {mirror: "a t:-a ABORT", source: "_ _ _ _ z", expired: "tombstone"},
		"transaction retained":         {mirror: "t:a,b", source: "t:a,_ _ COMMIT b"},
		"abort marker retained":        {mirror: "t:a", source: "_ _ ABORT@4000", horizon: 4000},
		"abort marker after a header":  {mirror: "t:a", source: "t:_ _ ABORT"},
		"commit marker before the gap": {mirror: "t:a", source: "_ COMMIT _ a"},
		"commit marker is recent":      {mirror: "t:a", source: "_ _ COMMIT a", recent: true},
		"commit marker is ambiguous":   {mirror: "t:a", source: "_ _ t:a COMMIT", expired: "marker"},
		"commit marker is another's":   {mirror: "t:a", source: "_ _ t:z COMMIT", recent: true, expired: "marker"},
		"marker expired":               {mirror: "t:a", source: "_ _ a", expired: "marker"},
		"marker emptied":               {mirror: "t:a", source: "_ HEADER t:z ABORT", expired: "marker"},
	} {
		batches, end := parseLog(t, c.mirror)
		aborted := strings.HasSuffix(c.mirror, "ABORT")
		in := Input{
			Mirror: readerOf(batches, end), Source: readerOf(parseLog(t, c.source)), Start: c.start, End: end,
			Aborted: func(kafkaproto.Batch) (bool, error) { return aborted, nil },
		}
		if strings.HasPrefix(c.mirror, "t:") && !aborted {
			in.Open = map[kafkaproto.ProducerID]kafkaproto.Offset{producer: 0}
		}
		if !c.recent {
			in.RetainedSince = writtenAt + 1
		}
		if c.horizon == 0 {
			c.horizon = NoHorizon
		}
		for _, in.MaxKeys = range []int{1, 100} {
			switch horizon, err := Check(in); {
			case c.expired == "" && (err != nil || horizon != c.horizon):
				t.Errorf("%s, MaxKeys %d: horizon %d, %v; want %d", name, in.MaxKeys, horizon, err, c.horizon)
			case c.expired != "" && (!errors.Is(err, ErrExpired) || !strings.Contains(err.Error(), c.expired)):
				t.Errorf("%s, MaxKeys %d: %v; want an expired %s", name, in.MaxKeys, err, c.expired)
			}
		}
	}
}

func TestUnreadableSourceGivesNoVerdict(t *testing.T) {
	t.Parallel()
	_, err := Check(Input{Mirror: readerOf(parseLog(t, "a")), Source: readerOf(nil, 5), End: 1, MaxKeys: 1})
	if err == nil || errors.Is(err, ErrExpired) {
		t.Errorf("got %v, want a read error", err)
	}
}

func TestHasGap(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{"": false, "_ a b,c": false, "a,b c": false, "a _ b": true, "a b _ c": true, "a b,_": true, "a HEADER": true} {
		batches, _ := parseLog(t, text)
		if got := HasGap(slices.Concat(batches...), 1); got != want {
			t.Errorf("%q from offset 1: %v", text, got)
		}
	}
}
