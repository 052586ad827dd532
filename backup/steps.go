package backup

// A round's number orders it, and the rounds of all nodes with one number are a restore point. Normally the number is the wall time at
// which the round is due, its label, so the nodes agree on it without communication.
//
// Numbers must never decrease, but a clock can be set back. A node whose next number would not exceed its last one therefore records a
// step in the store, which all nodes read before each round. A step is a counter: it gives one label a number above all in the store, and
// adds stepStride for each later interval. A round's number is the greater of its label and the counter:
//
//	label    12:00:00  18:00:10  12:00:20      12:00:30      ...  18:00:10      18:00:20
//	number   12:00:00  18:00:10  18:00:10.033  18:00:10.035  ...  18:00:14.351  18:00:20
//
// So rounds continue at their interval and stay incremental, nodes with equal clocks still agree, and the numbers become labels again as
// soon as the clock has caught up. Earlier releases read such a backup in the right order.
//
// A new step raises the counter for every label, so it forces no other node to record one. The difference of two numbers is not a
// duration: use between, before and after.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const (
	// stepStride keeps the counter odd. Labels are normally even, so a node whose clock is still wrong shares no number with the others.
	stepStride = 2
	// stepMargin skips the numbers that other nodes may have used for their last rounds.
	stepMargin = stepStride * maxStep
	// maxSteps limits the record. Rounds before the oldest step have their numbers as labels.
	maxSteps = 1000
)

// clockStep is a counter that has the value Round at the time Label.
type clockStep struct {
	Round    kafkaproto.Timestamp `json:"round"`
	Label    kafkaproto.Timestamp `json:"label"`
	Interval kafkaproto.Timestamp `json:"intervalMs"`
}

// label is the inverse of clockSteps.number, for the rounds up to the next step.
func (s clockStep) label(round kafkaproto.Timestamp) kafkaproto.Timestamp {
	intervals := (round - s.Round) / stepStride
	if intervals > (round-s.Label)/s.Interval { // the clock has caught up
		return round
	}
	return s.Label + intervals*s.Interval
}

// clockSteps are a timeline's steps, in ascending order of Round. The slice is immutable.
type clockSteps []clockStep

// number returns the number of a new round.
func (s clockSteps) number(label kafkaproto.Timestamp) kafkaproto.Timestamp {
	if len(s) == 0 {
		return label
	}
	last := s[len(s)-1]
	return max(label, last.Round+(label-last.Label)/last.Interval*stepStride)
}

// label returns the wall time at which a round was due.
func (s clockSteps) label(round kafkaproto.Timestamp) kafkaproto.Timestamp {
	n := sort.Search(len(s), func(i int) bool { return s[i].Round > round })
	if n == 0 {
		return round
	}
	return s[n-1].label(round)
}

func (s clockSteps) time(round kafkaproto.Timestamp) time.Time { return timeOf(s.label(round)) }

func (s clockSteps) compareLabels(a, b kafkaproto.Timestamp) int {
	return cmp.Compare(s.label(a), s.label(b))
}

// latest returns the first round of the last step, or 0.
func (s clockSteps) latest() kafkaproto.Timestamp {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].Round
}

// running returns the label that a round would have if no clock had been set back.
func (s clockSteps) running(round kafkaproto.Timestamp) kafkaproto.Timestamp {
	t := s.label(round)
	for i := 0; i < len(s) && s[i].Round <= round; i++ {
		t += s[:i].label(s[i].Round) - s[i].Label
	}
	return t
}

// between returns the milliseconds from one round to another. A jump of the clock forward counts, and a step back does not.
func (s clockSteps) between(from, to kafkaproto.Timestamp) kafkaproto.Timestamp {
	return s.running(to) - s.running(from)
}

// before returns the lowest number that precedes a round by at most d, or 0.
func (s clockSteps) before(round kafkaproto.Timestamp, d time.Duration) kafkaproto.Timestamp {
	target := s.running(round) - millis(d)
	return kafkaproto.Timestamp(sort.Search(int(round), func(n int) bool { return s.running(kafkaproto.Timestamp(n)) >= target }))
}

// after returns the lowest number that follows a round by at least d.
func (s clockSteps) after(round kafkaproto.Timestamp, d time.Duration) kafkaproto.Timestamp {
	target := s.running(round) + millis(d)
	return round + kafkaproto.Timestamp(sort.Search(int(millis(d)), func(n int) bool { return s.running(round+kafkaproto.Timestamp(n)) >= target }))
}

// notBefore returns a label that the present clock has shown no later than a round. It is 0 if the clock has been set back since.
func (s clockSteps) notBefore(round kafkaproto.Timestamp) kafkaproto.Timestamp {
	if round < s.latest() {
		return 0
	}
	return s.label(round)
}

type stepsRecord struct {
	Version int        `json:"version"`
	Steps   clockSteps `json:"steps"`
}

const stepsVersion = 1

// decodeSteps returns nil for a corrupt record.
func decodeSteps(data []byte) (clockSteps, error) {
	var r stepsRecord
	err := json.Unmarshal(data, &r)
	if r.Version > stepsVersion {
		return nil, ErrNewer
	}
	for i, s := range r.Steps {
		if s.Interval <= 0 || s.Round <= s.Label || s.Round <= r.Steps[:i].latest() {
			return nil, nil
		}
	}
	if err != nil || r.Version != stepsVersion {
		return nil, nil
	}
	return r.Steps, nil
}

// readSteps returns nil if the record is missing or corrupt. Writers then replace it, and planMetadata notices if a restore needs it.
func readSteps(ctx context.Context, s *objstore.Store, root string) (clockSteps, objstore.Version, error) {
	var data bytes.Buffer
	o, err := s.Get(ctx, root+stepsName, 0, -1, &data)
	if err != nil {
		return nil, objstore.Absent, ignoreNotFound(err)
	}
	steps, err := decodeSteps(data.Bytes())
	if err != nil {
		return nil, o.Version, fmt.Errorf("%s: %w", root+stepsName, err)
	}
	return steps, o.Version, nil
}

// syncSteps adopts the steps in the store, and adds one if the round with a label would not follow w.floor.
func (w *Writer) syncSteps(ctx context.Context, label kafkaproto.Timestamp) error {
	const maxAttempts = 5
	for attempt := 1; ; attempt++ {
		stored, version, err := readSteps(ctx, w.o.Store, w.root)
		if err != nil {
			return err
		}
		steps := stored
		if stored.latest() < w.steps.latest() { // the store has lost them
			steps = w.steps
		}
		if steps.number(label) <= w.floor {
			highest, err := w.highestRound(ctx)
			if err != nil {
				return err
			}
			step := clockStep{Round: (max(highest, steps.latest()) + stepMargin) | 1, Label: label, Interval: max(millis(w.o.Interval), 1)}
			steps = slices.Concat(steps[max(len(steps)+1-maxSteps, 0):], clockSteps{step})
		}
		if steps.latest() != stored.latest() {
			err = putJSON(ctx, w.o.Store, w.root+stepsName, stepsRecord{stepsVersion, steps}, version)
		}
		if err == nil {
			w.adoptSteps(steps)
		}
		if !errors.Is(err, objstore.ErrConflict) || attempt == maxAttempts {
			return err
		}
	}
}

// highestRound returns the highest number that any node has used. A step below it would change the labels of the rounds that other nodes
// have written while this one was down.
func (w *Writer) highestRound(ctx context.Context) (kafkaproto.Timestamp, error) {
	highest := w.floor
	for o, err := range listRange(ctx, w.o.Store, w.root, dataFolder, w.floor+1, lastRound) {
		if err != nil {
			return 0, err
		}
		id, _ := parseChunk(w.root, o)
		highest = id.at
	}
	return highest, nil
}

// adoptSteps makes the first round after a step describe the metadata and every log again. A node whose clock was ahead may have written
// older versions of them under higher numbers than this node's.
func (w *Writer) adoptSteps(steps clockSteps) {
	if steps.latest() == w.steps.latest() {
		return
	}
	w.steps = steps
	w.metadataAt = 0
	for id, pos := range w.at {
		pos.told = 0
		w.at[id] = pos
	}
}

func putJSON(ctx context.Context, s *objstore.Store, name string, value any, replaces objstore.Version) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	_, err = s.Put(ctx, name, bytes.NewReader(data), replaces)
	return err
}
