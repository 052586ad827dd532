package controller

import (
	"github.com/streambus/streambus/kafkaproto"
)

// The leader epochs of a mirror stay above those of its source: followers take no batches of later epochs than their own, and clients that come
// from the source ignore metadata with lower ones. They begin firstMirrorEpochGap above, and are put MirrorEpochGap above when the source has
// come within half of that. The later gap is smaller because each switch uses one up.
const (
	firstMirrorEpochGap = 1 << 20
	MirrorEpochGap      = 1 << 16
)

// MirrorTopics creates the topics of a link that follows, and gives those that exist the partitions and leader epochs that they lack. Answered
// with []MirrorTopicAnswer, one for each topic. Error as a whole: INVALID_UPDATE_VERSION if the link does not follow.
type MirrorTopics struct {
	Link   string
	Topics []MirrorTopic
	Seed   uint64
}

// MirrorTopic is a topic as its source has it.
type MirrorTopic struct {
	Name     string
	ID       kafkaproto.TopicID
	Origin   Origin
	Epochs   []int32 // the source's leader epochs, by partition
	Renew    []int32 // partitions that need a new leader epoch, because their logs were cut
	Replicas int16
	Configs  map[string]*string // of a new topic
}

// MirrorTopicAnswer answers for one topic.
type MirrorTopicAnswer struct{ Err error }

func (MirrorTopics) command() {}

// Randomize fills in the seed of placement.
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

func codeMirrorTopicsAnswer(c *coder, v *[]MirrorTopicAnswer) {
	sliceOf(c, v, func(c *coder, a *MirrorTopicAnswer) { codeError(c, &a.Err) })
}

func (d *decision) mirrorTopics(c MirrorTopics) ([]MirrorTopicAnswer, error) {
	l := d.img.Link(c.Link)
	if l == nil || l.State != LinkFollowing {
		return nil, kafkaproto.ErrInvalidUpdateVersion.With("link %s is not following its source", c.Link)
	}
	ring, answers := newRing(d.img, c.Seed), make([]MirrorTopicAnswer, len(c.Topics))
	for i := range c.Topics {
		before, img := len(d.events), d.img
		if answers[i].Err = d.mirrorTopic(l, &c.Topics[i], ring, c.Seed); answers[i].Err == nil {
			answers[i].Err = d.applyEmitted()
		}
		if answers[i].Err != nil {
			d.events, d.applied, d.img = d.events[:before], before, img
		}
	}
	return answers, nil
}

func (d *decision) mirrorTopic(l *Link, m *MirrorTopic, ring *ring, generation uint64) error {
	t, exists := d.img.Topic(m.Name)
	switch {
	case exists && t.ID == m.ID && t.MirroredBy() == m.Origin.Link:
		return d.followPartitions(t, m, ring)
	case len(m.Epochs) == 0:
		return kafkaproto.ErrUnknownTopicOrPartition
	case exists && t.Internal && l.Paired: // the coordinators of a standby have nothing of their own
		emitTopicDeleted(d, t)
		if err := d.applyEmitted(); err != nil {
			return err
		}
	}
	batch := newTopics{decision: d, ring: ring, named: map[string]int{}}
	first := len(d.events)
	if err := batch.create(CreateTopic{Name: m.Name, NumPartitions: int32(len(m.Epochs)), ReplicationFactor: m.Replicas, Configs: m.Configs}, m.ID).Err; err != nil {
		return err
	}
	d.emit(&OriginChanged{m.ID, m.Origin})
	d.emit(generationField.set(m.ID.String(), generation))
	return setFirstEpochs(d.events[first:], m.Epochs)
}

// setFirstEpochs puts the leader epochs of partitions that are being created above the source's.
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

// NearSource tells whether the leader epoch of a mirror's partition is to be raised, as its source has this one.
func (p *Partition) NearSource(epoch int32) bool {
	return int32(p.LeaderEpoch)-MirrorEpochGap/2 < epoch
}
