package log

// The holes that a running engine finds are not in the index, because their records may become readable again. A note lists their offsets
// instead, and a startup verifies those. It is only a hint, so it may be stale: after a crash, or after a release that does not know it.

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	noteFoundHoles = "streambus.corrupt.offsets"
	// maxNotedHoles limits the reads of a startup.
	maxNotedHoles = 1000
)

// noteFoundHoles updates the note. If there are too many holes, it prefers the first ones of each log.
func (e *Engine) noteFoundHoles() error {
	type item struct {
		rank int
		name string
	}
	var items []item
	for _, l := range e.all() {
		for rank, first := range l.foundHoles() {
			items = append(items, item{rank, fmt.Sprintf("%s:%d", l.id, first)})
		}
	}
	slices.SortFunc(items, func(a, b item) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.name, b.name)) })
	var names []string
	for _, it := range items[:min(len(items), maxNotedHoles)] {
		names = append(names, it.name)
	}
	return e.opts.Directory.SetNote(noteFoundHoles, strings.Join(names, ","))
}

// foundHoles returns the first offsets of the holes that the index does not have, in ascending order.
func (l *Log) foundHoles() (offsets []offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.rare().holes {
		found := h.Entry.Length > 0 || h.Kind == format.FileLinked
		if found && h.Last >= l.start {
			offsets = append(offsets, h.First)
		}
	}
	slices.Sort(offsets)
	return offsets
}

// restoreFoundHoles verifies the offsets in the note. It does not call Events.Corruption, which during Open means that records were given up.
func (e *Engine) restoreFoundHoles() {
	note := e.opts.Directory.Note(noteFoundHoles)
	if note == "" {
		return
	}
	noted := map[string][]offset{}
	for name := range strings.SplitSeq(note, ",") {
		id, first, _ := strings.Cut(name, ":")
		if n, err := strconv.ParseInt(first, 10, 64); err == nil {
			noted[id] = append(noted[id], kafkaproto.Offset(n))
		}
	}
	for _, l := range e.all() {
		for _, first := range noted[l.id.String()] {
			if err := l.restoreHole(first); err != nil {
				e.reportRetriable(fmt.Sprintf("verify offset %d of log %s", first, l.id), err)
			}
		}
	}
	e.files.checker.holesChanged()
}

// restoreHole adds a hole if the batches at an offset are still corrupt or unreadable. It returns the error that keeps them unreadable.
func (l *Log) restoreHole(at offset) error {
	x, ok, err := findLogEntry(at, l)
	if err != nil || !ok {
		return err
	}
	parts, err := x.parts()
	i := slices.IndexFunc(parts, func(p logEntry) bool { return p.Last >= at })
	if err != nil || i < 0 {
		return err
	}
	x = parts[i]
	lost, err := x.verify()
	if !diskio.IsDataLoss(err) {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.ContainsFunc(l.rare().holes, func(h stored.Hole) bool { return h.First <= lost.Last && h.Last >= lost.First }) {
		return nil // a rebuild of the index has found it
	}
	l.addHole(lost)
	l.e.files.checker.watch(x, confirmDelay)
	return err
}
