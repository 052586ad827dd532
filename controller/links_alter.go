package controller

import (
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// AlterLink creates, changes or deletes a link. A state transition changes the link's topics in the same batch:
//
//	from       to         effect on the topics
//	following  leading    mirrors become ordinary topics; the copy is complete
//	following  promoting  the same, but the copy may lack records, so open transactions must be aborted
//	promoting  leading    none
//	leading    holding    topics become mirrors in the same leader epochs, so that pending appends are still acknowledged
//	holding    leading    mirrors become ordinary topics again
//	following  holding    only an unpaired standby: new leader epochs stop the copying; the way back has no effect
//	any other  following  topics become mirrors, with leader epochs above those of the other cluster
//	following  none       mirrors are deleted
//
// The result is nil. Errors: INVALID_UPDATE_VERSION if the link has changed since it was read; INVALID_REQUEST.
type AlterLink struct {
	// Link is the new state, but with the link's current Version, which is 0 for a new link. An empty State deletes the
	// link.
	Link Link
	// PeerEpoch is the highest leader epoch of the other cluster. It is used when this cluster starts to follow.
	PeerEpoch kafkaproto.LeaderEpoch
	// Copied is the number of partitions that the other cluster has copied completely, when this cluster hands over the
	// writes. It is -1 if the other cluster was promoted instead.
	Copied       int32
	ValidateOnly bool
	Seed         uint64
}

func (AlterLink) command() {}

// Randomize fills in the seed for the producer ID range.
func (c AlterLink) Randomize(read func([]byte)) Command {
	if c.Seed == 0 {
		c.Seed = randomSeed(read)
	}
	return c
}

func codeAlterLink(c *coder, v *AlterLink) {
	codeLink(c, &v.Link)
	c.int32((*int32)(&v.PeerEpoch))
	c.int32(&v.Copied)
	c.bool(&v.ValidateOnly)
	c.uvarint(&v.Seed)
}

const maxLinks = 64

// ProducerIDStride separates the producer ID ranges of linked clusters. When a cluster gets its first link, its
// producer IDs jump to a random multiple of the stride. Mirrored logs contain the source's producer IDs, and would drop
// the first records of a new producer with one of those IDs as duplicates.
const ProducerIDStride = 1 << 40

func (d *decision) alterLink(c AlterLink) error {
	next, old := c.Link, d.img.Link(c.Link.Name)
	if old == nil {
		old = &Link{}
	}
	if old.Version != next.Version {
		return kafkaproto.ErrInvalidUpdateVersion.With("link %s was modified concurrently", next.Name)
	}
	if err := d.checkLink(old, &next); err != nil {
		return err
	}
	next.Version++
	d.emit(&LinkChanged{next})
	if old.State == "" && next.State == LinkFollowing && d.img.nextProducerID < ProducerIDStride {
		d.emit(&ProducerIDsAllocated{BrokerID: -1, BrokerEpoch: -1, Next: int64(2+c.Seed%(1<<20)) * ProducerIDStride})
	}
	err := d.transitionTopics(old.State, &c)
	if c.ValidateOnly {
		d.events = nil
	}
	return err
}

func (d *decision) checkLink(old, next *Link) error {
	invalid := kafkaproto.ErrInvalidRequest.With
	switch {
	case ValidateTopicName(next.Name) != nil:
		return invalid("a link name must have 1 to 249 letters, digits, '.', '_' and '-'")
	case next.State == "":
		return nil
	case next.Peer == d.img.clusterID:
		return invalid("the source has this cluster's id, %s: a cluster cannot mirror itself", next.Peer)
	case old.State == "" && len(d.img.links) >= maxLinks:
		return invalid("a cluster can have at most %d links", maxLinks)
	}
	for _, l := range d.img.links {
		if l.Name != next.Name && (l.Standby || next.Standby) {
			return invalid("cluster %s already has link %s: a link that redirects clients must be the only one", d.img.clusterID, l.Name)
		}
	}
	if !next.Standby || old.Standby || next.State != LinkFollowing {
		return nil
	}
	for t := range d.img.Topics() {
		if !t.Internal && !t.KeepsLost() && t.MirroredBy() != next.Name {
			return invalid("this cluster has topics of its own, such as %s, so it can't redirect all clients to the source: use --readable", t.Name)
		}
	}
	return nil
}

// transitionTopics applies a link's state transition to the topics. AlterLink has the table.
func (d *decision) transitionTopics(from LinkState, c *AlterLink) error {
	l := &c.Link
	switch to := l.State; {
	case from == to, from == "" && (to == LinkFollowing || to == LinkLeading), from == LinkPromoting && to == LinkLeading, from == LinkLeading && to == "":
	case from == LinkFollowing && to == "":
		d.eachMirror(l, func(t *Topic) { emitTopicDeleted(d, t) })
	case from == LinkFollowing && to == LinkPromoting:
		return d.promoteLink(l)
	case to == LinkLeading:
		d.eachMirror(l, func(t *Topic) { d.setOrigin(t, Origin{Via: t.Origin.Via}, 0) })
	case l.Paired && from == LinkLeading && to == LinkHolding:
		for t := range d.img.Topics() {
			if !t.KeepsLost() {
				d.emit(&OriginChanged{t.ID, Origin{Link: l.Name, SourceID: t.ID}})
			}
		}
	case l.Standby && !l.Paired && from == LinkFollowing && to == LinkHolding:
		d.eachMirror(l, func(t *Topic) { d.setOrigin(t, *t.Origin, 0) })
	case !l.Paired && from == LinkHolding && to == LinkFollowing:
	case l.Paired && to == LinkFollowing:
		return d.followLink(c)
	default:
		return kafkaproto.ErrInvalidRequest.With("link %s is %s", l.Name, from)
	}
	return nil
}

func (d *decision) eachMirror(l *Link, do func(*Topic)) {
	for t := range d.img.Topics() {
		if t.MirroredBy() == l.Name {
			do(t)
		}
	}
}

// promoteLink turns a link's mirrors into ordinary topics, but deletes the mirror of __transaction_state. That may be
// ahead of or behind the other logs, so a producer that continued from it could commit half a transaction.
func (d *decision) promoteLink(l *Link) error {
	epoch, err := epochAbove(d.img.HighestLeaderEpoch(), MirrorEpochGap)
	d.eachMirror(l, func(t *Topic) {
		if t.Name == kafkaproto.TransactionsTopic {
			emitTopicDeleted(d, t)
		} else {
			d.setOrigin(t, Origin{Via: t.Origin.Via, PromotedAt: epoch}, epoch)
		}
	})
	return err
}

// followLink turns the topics into mirrors of the other cluster. For a planned switch, it checks that every partition
// was held and copied.
func (d *decision) followLink(c *AlterLink) error {
	epoch, err := epochAbove(c.PeerEpoch, MirrorEpochGap)
	partitions, held := 0, true
	for t := range d.img.Topics() {
		if !t.KeepsLost() {
			partitions, held = partitions+len(t.Partitions), held && t.MirroredBy() != ""
			d.setOrigin(t, Origin{Link: c.Link.Name, SourceID: t.ID, Via: []string{c.Link.Peer}}, epoch)
		}
	}
	if c.Copied >= 0 && (!held || partitions != int(c.Copied)) {
		return kafkaproto.ErrInvalidRequest.With("%d partitions were copied, but the source has %d: topics were created meanwhile, or the link is not authorized to describe them all", c.Copied, partitions)
	}
	return err
}

// setOrigin sets a topic's origin, and gives each partition a new leader epoch of at least minEpoch.
func (d *decision) setOrigin(t *Topic, o Origin, minEpoch kafkaproto.LeaderEpoch) {
	d.emit(&OriginChanged{t.ID, o})
	for _, p := range t.Partitions {
		d.beginEpoch(t.ID, *p, max(p.LeaderEpoch+1, minEpoch))
	}
}

func (d *decision) beginEpoch(topic kafkaproto.TopicID, p Partition, epoch kafkaproto.LeaderEpoch) {
	p.LeaderEpoch, p.PartitionEpoch = epoch, p.PartitionEpoch+1
	d.emit(&PartitionChanged{Topic: topic, Partition: p})
}

// epochAbove adds a gap to a leader epoch. It fails if too few epochs would remain for later elections.
func epochAbove(epoch, gap kafkaproto.LeaderEpoch) (kafkaproto.LeaderEpoch, error) {
	if epoch > math.MaxInt32-gap-firstMirrorEpochGap {
		return 0, kafkaproto.ErrInvalidRequest.With("no leader epochs are available above %d", epoch)
	}
	return max(epoch, 0) + gap, nil
}
