package log

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestReadsPinALimitedNumberOfFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(func(o *Options) {
			o.FileBytes = 64 << 10
			o.MaxReadFiles = 4
		})
		l := mustLog(t, e, topic(1, 0))
		for range 7 { // a file each, too large to be sorted
			mustAppend(t, l, spec{n: 1, size: 300 << 10})
			flush(t, e)
		}
		var held []*Read
		for _, c := range []struct {
			name              string
			from, next        offset
			first, deferrable bool
		}{
			{"up to half of the limit", 0, 2, true, true},
			{"a pinned file", 1, 2, false, true},
			{"a later partition of a response", 2, 2, false, true},
			{"the first file of a response", 2, 3, true, true},
			{"the last free descriptor", 3, 4, true, true},
			{"a consumer at the limit", 4, 4, true, true},
			{"a follower at the limit", 4, 5, false, false},
			{"a later partition of a follower above the limit", 5, 5, false, false},
			{"the first file of a follower above the limit", 5, 6, true, false},
		} {
			r, err := l.Read(ReadRequest{From: c.from, UpTo: 7, MaxBytes: 1 << 30, MinOneBatch: c.first, Deferrable: c.deferrable})
			must(t, err)
			if r.Next != c.next || !r.Limited {
				t.Errorf("%s: read to %d, want %d; limited: %v", c.name, r.Next, c.next, r.Limited)
			}
			held = append(held, r)
		}
		for _, r := range held {
			r.Release()
		}
		if n := e.files.pinned.Load(); n != 0 {
			t.Errorf("%d files are still pinned", n)
		}
	})
}
