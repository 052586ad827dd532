package log

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/log/internal/format"
)

var settled = fileStats{sort: sortState{settled: true}}

func TestPicker(t *testing.T) {
	t.Parallel()
	c := newCatalog(fileLimits{runBytes: 64, deadBytes: 10})
	for id, live := range []int64{1000, 1000, 1000, 1000, 800, 400, 100} {
		c.put(&fileInfo{id: uint32(id), kind: format.FileSorted, total: 1000, live: live, runs: 1, fileStats: settled})
	}
	c.put(&fileInfo{id: 7, kind: format.FileSorted, total: 1000, live: 999, runs: 1, fileStats: fileStats{deletedAt: 50, sort: settled.sort}})
	c.put(&fileInfo{id: 8, end: 500, live: 500, runs: 5, fileStats: fileStats{sealedAt: 1}})
	c.put(&fileInfo{id: 9, end: 500, live: 500, runs: 5, fileStats: fileStats{sealedAt: 1}})
	p := picker{catalog: &c, purgeBefore: time.Unix(50, 0), reclaimBytes: 1000, sortInputs: sortInputs{sortBytes: 2000, ampleBytes: 2000}, reclaimSpace: 5000, sortSpace: 5000}
	expect := func(what string, kind jobKind, want ...uint32) {
		t.Helper()
		s := p.pick()
		var got []uint32
		for _, f := range s.files {
			got = append(got, f.id)
		}
		if s.kind != kind || !slices.Equal(got, want) {
			t.Errorf("%s: job %d with files %v, want %d with %v", what, s.kind, got, kind, want)
		}
	}
	expect("emptiest first, up to the step size", jobReclaim, 6, 5)
	p.stepCount = 2
	expect("purging is not starved", jobPurge, 7)
	p.stepCount = 4
	expect("sorting is not starved", jobSort, 8, 9)
	p.lowSpace = true
	p.sortSpace = 0
	p.reclaimSpace = 200
	expect("a step fits the free space", jobReclaim, 6)
	p.reclaimSpace = 900
	c.markUnlinked(5)
	c.remove(6)
	expect("a mostly live file when space is low", jobReclaim, 4)
	c.postpone(4, time.Unix(100, 0))
	expect("postponed", jobNone)
	c.resume(time.Unix(101, 0))
	expect("resumed", jobReclaim, 4)
	p.lowSpace = false
	expect("little dead space overall", jobNone)
	var small []uint32
	for id := range uint32(maxStepFiles) {
		c.put(&fileInfo{id: 10 + id, kind: format.FileSorted, total: 5, live: 5, runs: 1, fileStats: settled})
		small = append(small, 10+id)
	}
	p.sortSpace = 500
	expect("small files", jobCombine, small...)
}

func TestOldFilesAreNotSortedWhileSpaceIsLow(t *testing.T) {
	t.Parallel()
	c := newCatalog(fileLimits{runBytes: 64, deadBytes: 10})
	for id := range uint32(4) {
		c.put(&fileInfo{id: id, end: 500, live: 500, runs: 5})
	}
	p := picker{catalog: &c, lowSpace: true, sortInputs: sortInputs{sortBytes: 2000, ampleBytes: 2000}, sortSpace: 5000}
	if s := p.pick(); s.kind != jobNone || p.sortBacklog() != 2000 {
		t.Errorf("with low space: job %d, and a backlog of %d bytes", s.kind, p.sortBacklog())
	}
	p.lowSpace = false
	if s := p.pick(); s.kind != jobMerge {
		t.Errorf("with enough space: job %d", s.kind)
	}
}

func TestFilesAreJoinedInsteadOfErasedWithoutInodes(t *testing.T) {
	t.Parallel()
	c := newCatalog(fileLimits{runBytes: 64, deadBytes: 10})
	c.setErasure(true)
	for id := range uint32(3) {
		c.put(&fileInfo{id: id, kind: format.FileSorted, total: 1000, live: 500, runs: 1, fileStats: settled})
	}
	for _, want := range []struct {
		noInodes bool
		space    int64
		kind     jobKind
	}{{false, 5000, jobErase}, {true, 5000, jobReclaim}, {true, 0, jobErase}} {
		p := picker{catalog: &c, lowSpace: true, full: true, noInodes: want.noInodes, reclaimBytes: 5000, reclaimSpace: want.space}
		if s := p.pick(); s.kind != want.kind || len(s.files) != 3 {
			t.Errorf("%+v: job %d with %d files", want, s.kind, len(s.files))
		}
	}
}

func TestPickerBesideRunningSteps(t *testing.T) {
	t.Parallel()
	c := newCatalog(fileLimits{runBytes: 64, deadBytes: 10})
	for id, live := range []int64{1000, 600, 700, 700, 800, 900} { // two reclaimed files meet maxDeadPercent
		c.put(&fileInfo{id: uint32(id), kind: format.FileSorted, total: 1000, live: live, runs: 1, fileStats: settled})
	}
	for _, want := range []struct {
		space int64
		files []uint32
	}{{5000, []uint32{1, 2}}, {1250, []uint32{1}}} {
		var running []*step
		var files []uint32
		for {
			p := picker{catalog: &c, reclaimBytes: 1, reclaimSpace: want.space}
			s := p.pickBeside(running)
			if s.kind == jobNone {
				break
			}
			running = append(running, &s)
			files = append(files, s.files[0].id)
		}
		if !slices.Equal(files, want.files) {
			t.Errorf("with %d bytes of space: steps for files %v, want %v", want.space, files, want.files)
		}
	}
}

func TestPickerLimitsExpiredBytes(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		live    []int64 // of files of 1000 bytes; the rest has expired
		erasure bool
		want    []uint32
	}{
		{"erasure below its limit", []int64{1000, 1000, 900}, true, nil},
		{"erasure above it: the newest, until it is met", []int64{1000, 1000, 900, 900, 900}, true, []uint32{4}},
		{"erasure: the emptiest first", []int64{1000, 200, 450}, true, []uint32{1, 2}},
		{"copying below its limit", []int64{1000, 1000, 100, 400}, false, nil},
		{"copying above it: the emptiest, until it is met", []int64{1000, 200, 450, 450}, false, []uint32{1}},
	} {
		c := newCatalog(fileLimits{runBytes: 64, deadBytes: 10})
		for id, live := range test.live {
			c.put(&fileInfo{id: uint32(id), kind: format.FileSorted, total: 1000, live: live, runs: 1, fileStats: fileStats{deletedAt: 50, expiredTopics: 1}})
		}
		c.setErasure(test.erasure)
		p := picker{catalog: &c, reclaimBytes: 5000, reclaimSpace: 5000}
		var got []uint32
		s := p.pick()
		for _, f := range s.files {
			got = append(got, f.id)
		}
		if !slices.Equal(got, test.want) || (len(got) > 0 && (s.kind == jobErase) != test.erasure) {
			t.Errorf("%s: job %d with files %v, want %v", test.name, s.kind, got, test.want)
		}
	}
}
