package log

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/stored"
)

// noteAcceptedHoles lists the holes whose records the operator has given up. The index cannot tell them from others,
// because Options.AcceptCorruption also creates the holes that a replica is about to fetch again. Each item names an
// exact range, so it does not cover later corruption.
const noteAcceptedHoles = "streambus.accepted.holes"

// Hole is a range of offsets that cannot be read because of corruption.
type Hole struct {
	First, Last kafkaproto.Offset
	// Accepted reports that Engine.AcceptHoles has declared the records lost.
	Accepted bool
}

// Holes returns the log's holes in offset order, except those below its local start offset.
func (l *Log) Holes() (holes []Hole) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.rare().holes {
		if h.Last >= l.start {
			holes = append(holes, Hole{First: h.First, Last: h.Last, Accepted: h.Accepted})
		}
	}
	slices.SortFunc(holes, func(a, b Hole) int { return cmp.Compare(a.First, b.First) })
	return holes
}

// AcceptHoles durably declares the current holes of the selected logs lost. It omits holes that a failed read has
// created, because those records may become readable again. Reads still fail at every hole: Hole.Accepted tells the
// caller that it may continue after one. AcceptHoles must be called before the logs are used.
func (e *Engine) AcceptHoles(selected func(kafkaproto.TopicPartition) bool) error {
	var names []string
	for _, l := range e.all() {
		accept := selected(l.id)
		l.mu.Lock()
		for _, h := range l.rare().holes {
			if h.Last >= l.start && (h.Accepted || accept && h.Entry.Length == 0) {
				names = append(names, holeName(l.id, &h))
			}
		}
		l.mu.Unlock()
	}
	slices.Sort(names)
	if err := e.opts.Directory.SetNote(noteAcceptedHoles, strings.Join(names, ",")); err != nil {
		return err
	}
	e.markAcceptedHoles()
	return nil
}

// markAcceptedHoles applies noteAcceptedHoles to the logs. It allocates new lists, because readers may still use the
// old ones.
func (e *Engine) markAcceptedHoles() {
	note := e.opts.Directory.Note(noteAcceptedHoles)
	if note == "" {
		return
	}
	accepted := map[string]bool{}
	for name := range strings.SplitSeq(note, ",") {
		accepted[name] = true
	}
	for _, l := range e.all() {
		l.mu.Lock()
		if holes := slices.Clone(l.rare().holes); len(holes) > 0 {
			for i := range holes {
				holes[i].Accepted = accepted[holeName(l.id, &holes[i])]
			}
			l.mutableRare().holes = holes
		}
		l.mu.Unlock()
	}
}

// name returns the hole's item in noteAcceptedHoles.
func holeName(id tp, h *stored.Hole) string { return fmt.Sprintf("%s:%d-%d", id, h.First, h.Last) }
