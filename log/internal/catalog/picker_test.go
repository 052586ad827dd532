package catalog

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/streambus/streambus/log/internal/format"
)

// TestPickerScripts runs the scripts in testdata. -rewrite updates their expected output. Times are in seconds since 1970.
//
//	reset [erasure]     starts with an empty catalog, in which a long run has 64 bytes, and 10 dead bytes are worth freeing
//	sorted live=(a,b)   adds settled sorted files of 1000 bytes [size=N] [count=N] [deleted-at=T] [expired]
//	wal live=(a,b)      adds WAL files with five short runs and no dead bytes [recent]
//	unlink file=N       marks a file as gone from the disk
//	remove file=N       removes a file from the catalog
//	postpone file=N until=T
//	resume until=T
//	pick [INPUT=V...]   changes inputs of the picker (see setInputs), which then stay, and prints the next step
//	pick-all [...]      picks steps beside each other until none is left
//	backlog             prints the bytes that wait for sorting
func TestPickerScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var s script
		datadriven.RunTest(t, path, s.run)
	})
}

type script struct {
	catalog Catalog
	inputs  Picker
	nextID  uint32
}

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	switch d.Cmd {
	case "reset":
		*s = script{catalog: New(Limits{RunBytes: 64, DeadBytes: 10})}
		s.inputs.Catalog = &s.catalog
		s.catalog.SetErasure(d.HasArg("erasure"))
	case "sorted", "wal":
		return s.addFiles(t, d)
	case "unlink":
		s.catalog.MarkUnlinked(uint32(number(t, d, "file", 0)))
	case "remove":
		s.catalog.Remove(uint32(number(t, d, "file", 0)))
	case "postpone":
		s.catalog.Postpone(uint32(number(t, d, "file", 0)), time.Unix(number(t, d, "until", 0), 0))
	case "resume":
		s.catalog.Resume(time.Unix(number(t, d, "until", 0), 0))
	case "pick":
		s.setInputs(t, d)
		p := s.inputs
		return describe(p.PickBeside(nil))
	case "pick-all":
		s.setInputs(t, d)
		return s.pickAll()
	case "backlog":
		_, bytes := s.inputs.Backlogs()
		return fmt.Sprintf("%d bytes to sort", bytes)
	default:
		d.Fatalf(t, "unknown command %q", d.Cmd)
	}
	return ""
}

// number returns the value of an argument, or otherwise if there is none.
func number(t *testing.T, d *datadriven.TestData, name string, otherwise int64) int64 {
	d.MaybeScanArgs(t, name, &otherwise)
	return otherwise
}

func (s *script) addFiles(t *testing.T, d *datadriven.TestData) string {
	var sizes []int
	d.ScanArgs(t, "live", &sizes)
	first := s.nextID
	for range number(t, d, "count", 1) {
		for _, live := range sizes {
			f := &File{ID: s.nextID, End: int64(live), Live: int64(live), Runs: 5}
			if d.Cmd == "sorted" {
				f = &File{ID: s.nextID, Kind: format.FileSorted, Total: number(t, d, "size", 1000), Live: int64(live), Runs: 1}
				f.Sort.Settled = true
			}
			f.DeletedAt = uint32(number(t, d, "deleted-at", 0))
			if d.HasArg("expired") {
				f.ExpiredTopics = 1
			}
			if d.HasArg("recent") {
				f.SealedAt = 1
			}
			s.catalog.Put(f)
			s.nextID++
		}
	}
	return fmt.Sprintf("files %d to %d", first, s.nextID-1)
}

func (s *script) setInputs(t *testing.T, d *datadriven.TestData) {
	p := &s.inputs
	inputs := map[string]any{
		"step-count": &p.StepCount, "low-space": &p.LowSpace, "full": &p.Full, "no-inodes": &p.NoInodes,
		"reclaim-bytes": &p.ReclaimBytes, "reclaim-space": &p.ReclaimSpace,
		"sort-bytes": &p.SortBytes, "ample-bytes": &p.AmpleBytes, "sort-space": &p.SortSpace,
	}
	for _, arg := range d.CmdArgs {
		switch {
		case arg.Key == "purge-before":
			p.PurgeBefore = time.Unix(number(t, d, arg.Key, 0), 0)
		case inputs[arg.Key] != nil:
			d.ScanArgs(t, arg.Key, inputs[arg.Key])
		default:
			d.Fatalf(t, "unknown input %q", arg.Key)
		}
	}
}

func (s *script) pickAll() string {
	var running []*Step
	var lines []string
	for {
		p := s.inputs
		step := p.PickBeside(running)
		if step.Kind == JobNone {
			return strings.Join(lines, "\n")
		}
		running = append(running, &step)
		lines = append(lines, describe(step))
	}
}

var jobNames = map[JobKind]string{
	JobNone: "nothing", JobReclaim: "reclaim", JobPurge: "purge", JobSort: "sort", JobMerge: "merge", JobCombine: "combine", JobErase: "erase",
}

func describe(s Step) string {
	words := []string{jobNames[s.Kind]}
	for _, f := range s.Files {
		words = append(words, strconv.Itoa(int(f.ID)))
	}
	return strings.Join(words, " ")
}
