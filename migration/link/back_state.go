package link

// What the metadata has about a return. It changes with the commands and with the topics, but not with the records.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/wire"
)

// backRecord outlives a cancellation, because the source keeps the copied records.
type backRecord struct {
	Done bool `json:"done,omitempty"`
	// Copying is the copyingToken while the link copies. Release 0.8.0 omits it.
	Copying string                `json:"copying,omitempty"`
	Topics  map[string]*topicCopy `json:"topics,omitempty"` // by this cluster's topic ID
	// Relaxed has the source's topic configs that the link has replaced, by topic. nil: the topic had no override.
	Relaxed map[string]map[string]*string `json:"relaxed,omitempty"`
}

type topicCopy struct {
	Name  string `json:"name"`
	ID    string `json:"id,omitempty"`    // at the source
	Ready bool   `json:"ready,omitempty"` // the source accepts the records as they are, and keeps them
	// Policy is this cluster's cleanup.policy for which Ready holds. Release 0.9.0 omits it, and Compacted.
	Policy    *string `json:"policy,omitempty"`
	Compacted bool    `json:"compacted,omitempty"` // the source's topic has been a compacted one during the copy
	// Inherited has the marks of release 0.8.0. One applies until marksTopic has its successor.
	Inherited map[int32]*copyback.Mark `json:"marks,omitempty"`
}

// beyondSourceLog is the offset of a mark with which releases 0.9.0 and 0.10.0 have replaced the inherited ones, after moving them to
// another field.
const beyondSourceLog = math.MaxInt64

func (t *topicCopy) UnmarshalJSON(text []byte) error {
	type fields topicCopy
	var stored struct {
		fields
		Moved map[int32]*copyback.Mark `json:"inherited"`
	}
	err := json.Unmarshal(text, &stored)
	*t = topicCopy(stored.fields)
	if first := t.Inherited[0]; first != nil && first.At == beyondSourceLog {
		t.Inherited = stored.Moved
	}
	return err
}

// copyingToken differs in a cluster that was restored from a backup. That may be a clone, which must not write to the source.
func copyingToken(image *controller.Image) string {
	timeline := image.Timeline()
	return timeline.ID + "/" + timeline.RestoreID
}

// copiesIn reports whether the link copies to its source. r may be nil.
func (r *backRecord) copiesIn(image *controller.Image) bool {
	return r != nil && r.Copying != "" && r.Copying == copyingToken(image)
}

// copiesBack reports whether a cluster copies to the source of its link.
func copiesBack(image *controller.Image) bool {
	l := image.SwitchedLink()
	return l != nil && storedOf(l).Progress.Back.copiesIn(image)
}

// phaseOf decodes the phase of a link's return. backRun.setPhase is its inverse.
func phaseOf(l *controller.Link, image *controller.Image) wire.ReturnPhase {
	switch {
	case hasGoneBack(l):
		return wire.ReturnComplete
	case isGoingBack(l):
		return wire.ReturnRejecting
	case storedOf(l).Progress.Back.copiesIn(image):
		return wire.ReturnCopying
	}
	return wire.ReturnIdle
}

// setPhase is the only writer of the fields that encode the phase. The caller stores them.
func (b *backRun) setPhase(phase wire.ReturnPhase) {
	copies := phase == wire.ReturnCopying || phase == wire.ReturnRejecting
	if !copies || !b.isCopying() {
		b.record.Copying = ""
		for _, t := range b.record.Topics {
			t.Ready = false
		}
	}
	if copies {
		b.record.Copying = copyingToken(b.Quorum.Image())
	}
	b.record.Done = phase == wire.ReturnComplete
	b.link.Deadline = 0
	if phase == wire.ReturnRejecting || phase == wire.ReturnComplete {
		b.link.Deadline = controller.GoingBackDeadline
	}
}

func isGoingBack(l *controller.Link) bool { return l.Deadline == controller.GoingBackDeadline }

func hasGoneBack(l *controller.Link) bool {
	record := storedOf(l).Progress.Back
	return isGoingBack(l) && record != nil && record.Done
}

// MayReturn reports whether `link back` can use a link. It cannot after a promotion, or after a switch by release 0.7.0.
func MayReturn(l *controller.Link) bool {
	record := switchOf(l)
	return l.Standby && !l.Paired && record != nil && record.Switched != nil
}

func goingBackError(l *controller.Link) error {
	if hasGoneBack(l) {
		return errors.New("`link back` is complete, and this cluster rejects writes: move the clients to the source, and stop this cluster")
	}
	return fmt.Errorf("this cluster rejects writes until `streambus link back %s --cancel`: to complete the return, repeat the command without that flag", l.Name)
}

// backRun is the state of one request, or of one periodic synchronization.
type backRun struct {
	*source
	link     controller.Link // as last read or stored
	record   *backRecord
	switched *switchRecord
	waiver   waiver
	notes    []string
}

func (b *backRun) load(l *controller.Link) {
	stored := storedOf(l).Progress
	b.link = *l
	b.switched = stored.Switch
	b.record = &backRecord{Topics: map[string]*topicCopy{}, Relaxed: map[string]map[string]*string{}}
	if stored.Back != nil {
		b.record.Done = stored.Back.Done
		b.record.Copying = stored.Back.Copying
		maps.Copy(b.record.Topics, stored.Back.Topics)
		maps.Copy(b.record.Relaxed, stored.Back.Relaxed)
	}
}

// reload reads the current version of the link.
func (b *backRun) reload() error {
	l := b.Quorum.Image().Link(b.link.Name)
	if l == nil || switchOf(l) == nil {
		return fmt.Errorf("link %s was deleted", b.link.Name)
	}
	b.load(l)
	return nil
}

func (b *backRun) isCopying() bool { return b.record.copiesIn(b.Quorum.Image()) }

// isOutdated reports whether the link has changed since this run read it.
func (b *backRun) isOutdated() bool {
	l := b.Quorum.Image().Link(b.link.Name)
	return l == nil || l.Version > b.link.Version
}

// store fails if the link has changed since this run read it, for example by a cancellation or a concurrent request.
func (b *backRun) store(ctx context.Context) error {
	next := storedOf(&b.link)
	next.Progress.Switch = b.switched
	next.Progress.Back = b.record
	c := controller.AlterLink{Link: b.link}
	c.Link.Settings = next.encode()
	err := b.alter(ctx, c)
	if err == nil {
		b.link = c.Link
		b.link.Version++
	}
	return err
}

// update changes the current version of the link, regardless of concurrent changes.
func (b *backRun) update(ctx context.Context, change func()) error {
	return b.retry(ctx, settleTimeout, func() error {
		err := b.reload()
		if err != nil {
			return err
		}
		change()
		return b.store(ctx)
	})
}

func (b *backRun) startCopying(ctx context.Context) error {
	if b.isCopying() {
		return nil
	}
	err := b.createMarksTopic(ctx)
	if err != nil {
		return err
	}
	return b.update(ctx, func() {
		if !isGoingBack(&b.link) {
			b.setPhase(wire.ReturnCopying)
		}
	})
}

// registerTopics records the topics that exist. Once writes are rejected, the command notices a deletion by them.
func (b *backRun) registerTopics(image *controller.Image) {
	before := b.record.Topics
	b.record.Topics = map[string]*topicCopy{}
	for _, t := range copyback.Topics(image) {
		id := t.ID.String()
		b.record.Topics[id] = cmp.Or(before[id], &topicCopy{Name: t.Name})
	}
}

// marksOf returns the marks for the topics at the source that the record names.
func (b *backRun) marksOf(ctx context.Context, image *controller.Image) (map[topicPartition]*copyback.Mark, error) {
	marks := map[topicPartition]*copyback.Mark{}
	var keys []string
	var owners []*controller.Topic
	var partitions []topicPartition
	for _, t := range copyback.Topics(image) {
		copied := cmp.Or(b.record.Topics[t.ID.String()], &topicCopy{})
		there, err := kafkaproto.ParseTopicID(copied.ID)
		for i := int32(0); err == nil && b.switched.Producer != nil && int(i) < len(t.Partitions); i++ {
			at := topicPartition{Topic: t.Name, Partition: i}
			marks[at] = copied.Inherited[i]
			keys = append(keys, copyback.MarkKey(*b.switched.Producer, there, i))
			owners = append(owners, t)
			partitions = append(partitions, at)
		}
	}
	stored, err := b.readMarks(ctx, keys)
	for i, mark := range stored {
		if mark != nil {
			marks[partitions[i]] = mark.ForTopic(owners[i].ID)
		}
	}
	return marks, err
}

func (b *backRun) note(format string, args ...any) {
	b.notes = append(b.notes, fmt.Sprintf(format, args...))
}

func (s *source) logStep(step string) {
	s.Logger.Debug("link back progressed", "link", s.opened.Name, "step", step)
}
