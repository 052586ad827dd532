package catalog

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/log/internal/format"
)

var settled = Stats{Sort: SortState{Settled: true}}

func TestPicker(t *testing.T) {
	t.Parallel()
	c := New(Limits{RunBytes: 64, DeadBytes: 10})
	for id, live := range []int64{1000, 1000, 1000, 1000, 800, 400, 100} {
		c.Put(&File{ID: uint32(id), Kind: format.FileSorted, Total: 1000, Live: live, Runs: 1, Stats: settled})
	}
	c.Put(&File{ID: 7, Kind: format.FileSorted, Total: 1000, Live: 999, Runs: 1, Stats: Stats{DeletedAt: 50, Sort: settled.Sort}})
	c.Put(&File{ID: 8, End: 500, Live: 500, Runs: 5, Stats: Stats{SealedAt: 1}})
	c.Put(&File{ID: 9, End: 500, Live: 500, Runs: 5, Stats: Stats{SealedAt: 1}})
	p := Picker{Catalog: &c, PurgeBefore: time.Unix(50, 0), ReclaimBytes: 1000, SortInputs: SortInputs{SortBytes: 2000, AmpleBytes: 2000}, ReclaimSpace: 5000, SortSpace: 5000}
	expect := func(what string, kind JobKind, want ...uint32) {
		t.Helper()
		s := p.pick()
		var got []uint32
		for _, f := range s.Files {
			got = append(got, f.ID)
		}
		if s.Kind != kind || !slices.Equal(got, want) {
			t.Errorf("%s: job %d with files %v, want %d with %v", what, s.Kind, got, kind, want)
		}
	}
	expect("emptiest first, up to the step size", JobReclaim, 6, 5)
	p.StepCount = 2
	expect("purging is not starved", JobPurge, 7)
	p.StepCount = 4
	expect("sorting is not starved", JobSort, 8, 9)
	p.LowSpace = true
	p.SortSpace = 0
	p.ReclaimSpace = 200
	expect("a step fits the free space", JobReclaim, 6)
	p.ReclaimSpace = 900
	c.MarkUnlinked(5)
	c.Remove(6)
	expect("a mostly live file when space is low", JobReclaim, 4)
	c.Postpone(4, time.Unix(100, 0))
	expect("postponed", JobNone)
	c.Resume(time.Unix(101, 0))
	expect("resumed", JobReclaim, 4)
	p.LowSpace = false
	expect("little dead space overall", JobNone)
	var small []uint32
	for id := range uint32(maxStepFiles) {
		c.Put(&File{ID: 10 + id, Kind: format.FileSorted, Total: 5, Live: 5, Runs: 1, Stats: settled})
		small = append(small, 10+id)
	}
	p.SortSpace = 500
	expect("small files", JobCombine, small...)
}

func TestOldFilesAreNotSortedWhileSpaceIsLow(t *testing.T) {
	t.Parallel()
	c := New(Limits{RunBytes: 64, DeadBytes: 10})
	for id := range uint32(4) {
		c.Put(&File{ID: id, End: 500, Live: 500, Runs: 5})
	}
	p := Picker{Catalog: &c, LowSpace: true, SortInputs: SortInputs{SortBytes: 2000, AmpleBytes: 2000}, SortSpace: 5000}
	if s := p.pick(); s.Kind != JobNone || p.sortBacklog() != 2000 {
		t.Errorf("with low space: job %d, and a backlog of %d bytes", s.Kind, p.sortBacklog())
	}
	p.LowSpace = false
	if s := p.pick(); s.Kind != JobMerge {
		t.Errorf("with enough space: job %d", s.Kind)
	}
}

func TestFilesAreJoinedInsteadOfErasedWithoutInodes(t *testing.T) {
	t.Parallel()
	c := New(Limits{RunBytes: 64, DeadBytes: 10})
	c.SetErasure(true)
	for id := range uint32(3) {
		c.Put(&File{ID: id, Kind: format.FileSorted, Total: 1000, Live: 500, Runs: 1, Stats: settled})
	}
	for _, want := range []struct {
		noInodes bool
		space    int64
		kind     JobKind
	}{{false, 5000, JobErase}, {true, 5000, JobReclaim}, {true, 0, JobErase}} {
		p := Picker{Catalog: &c, LowSpace: true, Full: true, NoInodes: want.noInodes, ReclaimBytes: 5000, ReclaimSpace: want.space}
		if s := p.pick(); s.Kind != want.kind || len(s.Files) != 3 {
			t.Errorf("%+v: job %d with %d files", want, s.Kind, len(s.Files))
		}
	}
}

func TestPickerBesideRunningSteps(t *testing.T) {
	t.Parallel()
	c := New(Limits{RunBytes: 64, DeadBytes: 10})
	for id, live := range []int64{1000, 600, 700, 700, 800, 900} { // two reclaimed files meet maxDeadPercent
		c.Put(&File{ID: uint32(id), Kind: format.FileSorted, Total: 1000, Live: live, Runs: 1, Stats: settled})
	}
	for _, want := range []struct {
		space int64
		files []uint32
	}{{5000, []uint32{1, 2}}, {1250, []uint32{1}}} {
		var running []*Step
		var files []uint32
		for {
			p := Picker{Catalog: &c, ReclaimBytes: 1, ReclaimSpace: want.space}
			s := p.PickBeside(running)
			if s.Kind == JobNone {
				break
			}
			running = append(running, &s)
			files = append(files, s.Files[0].ID)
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
		c := New(Limits{RunBytes: 64, DeadBytes: 10})
		for id, live := range test.live {
			c.Put(&File{ID: uint32(id), Kind: format.FileSorted, Total: 1000, Live: live, Runs: 1, Stats: Stats{DeletedAt: 50, ExpiredTopics: 1}})
		}
		c.SetErasure(test.erasure)
		p := Picker{Catalog: &c, ReclaimBytes: 5000, ReclaimSpace: 5000}
		var got []uint32
		s := p.pick()
		for _, f := range s.Files {
			got = append(got, f.ID)
		}
		if !slices.Equal(got, test.want) || (len(got) > 0 && (s.Kind == JobErase) != test.erasure) {
			t.Errorf("%s: job %d with files %v, want %v", test.name, s.Kind, got, test.want)
		}
	}
}
