package link

// What the metadata has about a return. It changes with the commands and with the topics, but not with the records.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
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
	Ready bool   `json:"ready,omitempty"` // the source accepts the records as they are
	// Marks are those of release 0.8.0, until setReady moves them to Inherited. One applies until marksTopic has its successor.
	Marks     map[int32]*copyMark `json:"marks,omitempty"`
	Inherited map[int32]*copyMark `json:"inherited,omitempty"`
}

// setReady also gives release 0.8.0 a mark beyond the source's log. After a rollback, its `link back` then objects, instead of copying the
// records again.
func (t *topicCopy) setReady() {
	t.Ready = true
	t.Inherited = t.inherited()
	t.Marks = map[int32]*copyMark{0: {At: math.MaxInt64}}
}

// inherited returns the marks that release 0.8.0 has stored.
func (t *topicCopy) inherited() map[int32]*copyMark {
	if first := t.Marks[0]; first != nil && first.At == math.MaxInt64 {
		return t.Inherited
	}
	return t.Marks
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

func (r *backRecord) stopCopying() {
	r.Copying = ""
	for _, t := range r.Topics {
		t.Ready = false
	}
}

// copiesBack reports whether a cluster copies to the source of its link.
func copiesBack(image *controller.Image) bool {
	l := image.SwitchedLink()
	return l != nil && storedOf(l).Progress.Back.copiesIn(image)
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

// returns reports whether a topic's records go back. Those of TOPIC.lost came from the source.
func returns(t *controller.Topic) bool { return !kafkaproto.InternalTopic(t.Name) && !t.KeepsLost() }

func returningTopics(image *controller.Image) (topics []*controller.Topic) {
	for t := range image.Topics() {
		if returns(t) {
			topics = append(topics, t)
		}
	}
	return topics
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
		if !b.record.Done && !b.isCopying() {
			b.record.stopCopying()
			b.record.Copying = copyingToken(b.Quorum.Image())
		}
	})
}

// registerTopics records the topics that exist. Once writes are rejected, the command notices a deletion by them.
func (b *backRun) registerTopics(image *controller.Image) {
	before := b.record.Topics
	b.record.Topics = map[string]*topicCopy{}
	for _, t := range returningTopics(image) {
		id := t.ID.String()
		b.record.Topics[id] = cmp.Or(before[id], &topicCopy{Name: t.Name})
	}
}

// marksOf returns the marks for the topics at the source that the record names.
func (b *backRun) marksOf(ctx context.Context, image *controller.Image) (map[topicPartition]*copyMark, error) {
	marks := map[topicPartition]*copyMark{}
	var keys []string
	var owners []*controller.Topic
	var partitions []topicPartition
	for _, t := range returningTopics(image) {
		copied := cmp.Or(b.record.Topics[t.ID.String()], &topicCopy{})
		there, err := kafkaproto.ParseTopicID(copied.ID)
		for i := int32(0); err == nil && b.switched.Producer != nil && int(i) < len(t.Partitions); i++ {
			at := topicPartition{t.Name, i}
			marks[at] = copied.inherited()[i]
			keys = append(keys, markKey(*b.switched.Producer, there, i))
			owners = append(owners, t)
			partitions = append(partitions, at)
		}
	}
	stored, err := b.readMarks(ctx, keys)
	for i, mark := range stored {
		if mark != nil {
			marks[partitions[i]] = mark.forTopic(owners[i].ID)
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
