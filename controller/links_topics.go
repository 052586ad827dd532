package controller

import (
	"github.com/streambus/streambus/kafkaproto"
)

// A mirror's leader epochs must stay above those of its source. Followers reject batches from epochs later than their
// own, and clients that move over from the source ignore metadata with lower epochs.
//
// A new mirror starts firstMirrorEpochGap above its source. When the source comes within half of MirrorEpochGap, the
// mirror's epoch is raised to MirrorEpochGap above the source's. This gap is smaller because every switch consumes one.
const (
	firstMirrorEpochGap = 1 << 20
	MirrorEpochGap      = 1 << 16
)

// MirrorTopics creates the mirror topics of a following link, and adds partitions and raises leader epochs in existing
// ones. The result is []MirrorTopicResult, in the order of Topics. The whole command fails with INVALID_UPDATE_VERSION
// if the link is not following, unless it is for a single topic of lost records.
type MirrorTopics struct {
	Link   string
	Topics []MirrorTopic
	Seed   uint64
}

// MirrorTopic describes a topic of the source cluster.
type MirrorTopic struct {
	Name     string
	ID       kafkaproto.TopicID
	Origin   Origin
	Epochs   []int32 // the source's leader epochs, by partition
	Renew    []int32 // partitions that need a new leader epoch, because their logs were truncated
	Replicas int16
	Configs  map[string]*string // used only for a new topic
}

// MirrorTopicResult is the result for one topic.
type MirrorTopicResult struct{ Err error }

func (MirrorTopics) command() {}

// Randomize fills in the seed for replica placement.
func (c MirrorTopics) Randomize(read func([]byte)) Command {
	if c.Seed == 0 {
		c.Seed = randomSeed(read)
	}
	return c
}

func codeMirrorTopics(c *coder, v *MirrorTopics) {
	c.str(&v.Link)
	sliceOf(c, &v.Topics, func(c *coder, t *MirrorTopic) {
		c.str(&t.Name)
		codeTopicID(c, &t.ID)
		codeOrigin(c, &t.Origin)
		c.ints(&t.Epochs, nil)
		c.ints(&t.Renew, nil)
		c.int16(&t.Replicas)
		mapOf(c, &t.Configs, (*coder).optional)
	})
	c.uvarint(&v.Seed)
}

func codeMirrorTopicsResult(c *coder, v *[]MirrorTopicResult) {
	sliceOf(c, v, func(c *coder, a *MirrorTopicResult) { codeError(c, &a.Err) })
}

func (d *decision) mirrorTopics(c MirrorTopics) ([]MirrorTopicResult, error) {
	l := d.img.Link(c.Link)
	onlyLost := len(c.Topics) == 1 && c.Topics[0].Origin.Lost
	if l == nil || l.State != LinkFollowing && !onlyLost {
		return nil, kafkaproto.ErrInvalidUpdateVersion.With("link %s is not following its source", c.Link)
	}
	ring, results := newRing(d.img, c.Seed), make([]MirrorTopicResult, len(c.Topics))
	for i := range c.Topics {
		before, img := len(d.events), d.img
		if results[i].Err = d.mirrorTopic(l, &c.Topics[i], ring, c.Seed); results[i].Err == nil {
			results[i].Err = d.applyEmitted()
		}
		if results[i].Err != nil {
			d.events, d.applied, d.img = d.events[:before], before, img
		}
	}
	return results, nil
}

func (d *decision) mirrorTopic(l *Link, m *MirrorTopic, ring *ring, generation uint64) error {
	t, exists := d.img.Topic(m.Name)
	switch {
	case exists && t.ID == m.ID && t.MirroredBy() == m.Origin.Link:
		return d.followPartitions(t, m, ring)
	case len(m.Epochs) == 0:
		return kafkaproto.ErrUnknownTopicOrPartition
	case exists && t.Internal && l.Standby: // a standby's internal topics have no data of their own
		emitTopicDeleted(d, t)
		if err := d.applyEmitted(); err != nil {
			return err
		}
	}
	batch := newTopics{decision: d, ring: ring, occurrences: map[string]int{}}
	first := len(d.events)
	if err := batch.create(CreateTopic{Name: m.Name, NumPartitions: int32(len(m.Epochs)), ReplicationFactor: m.Replicas, Configs: m.Configs}, m.ID).Err; err != nil {
		return err
	}
	d.emit(&OriginChanged{m.ID, m.Origin})
	d.emit(generationField.set(m.ID.String(), generation))
	return setFirstEpochs(d.events[first:], m.Epochs)
}

// setFirstEpochs raises the leader epochs of the partitions that the events create above those of the source.
func setFirstEpochs(events []Event, source []int32) (err error) {
	for _, e := range events {
		if e, ok := e.(*PartitionChanged); ok && err == nil {
			e.Partition.LeaderEpoch, err = epochAbove(kafkaproto.LeaderEpoch(source[e.Partition.ID]), firstMirrorEpochGap)
		}
	}
	return err
}

func (d *decision) followPartitions(t *Topic, m *MirrorTopic, ring *ring) error {
	for _, n := range m.Renew {
		if n >= 0 && int(n) < len(t.Partitions) {
			d.beginEpoch(t.ID, *t.Partitions[n], t.Partitions[n].LeaderEpoch+1)
		}
	}
	for i, p := range t.Partitions[:min(len(t.Partitions), len(m.Epochs))] {
		if !p.NearSource(m.Epochs[i]) {
			continue
		}
		epoch, err := epochAbove(kafkaproto.LeaderEpoch(m.Epochs[i]), MirrorEpochGap)
		if err != nil {
			return err
		}
		d.beginEpoch(t.ID, *p, epoch)
	}
	if len(m.Epochs) <= len(t.Partitions) {
		return nil
	}
	first := len(d.events)
	if err := d.addPartitions(CreatePartitionsTopic{Name: t.Name, Count: int32(len(m.Epochs))}, ring); err != nil {
		return err
	}
	return setFirstEpochs(d.events[first:], m.Epochs)
}

// NearSource reports whether the source's leader epoch has come so close to this mirror partition's that the latter
// must be raised.
func (p *Partition) NearSource(epoch int32) bool {
	return int32(p.LeaderEpoch)-MirrorEpochGap/2 < epoch
}
