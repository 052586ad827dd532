package iceberg

// Records that a link has copied have the schema ids of the source's registry. In another registry, the same ids can name unrelated schemas,
// with which the records may decode without an error. Such records therefore wait until the table has the right registry.

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

const foreignIDs = "the schema ids of mirrored records belong to the source's registry: " +
	"set schema.registry.url to a registry with the same ids, which may be this cluster's own"

var (
	errMirrorIDs       = errors.New(foreignIDs + ", or mirror _schemas from that source without --rename")
	errFormerMirrorIDs = errors.New(foreignIDs + ", or start a new table after those records")
	errMirroredLetter  = errors.New(foreignIDs + ", and replay again")
)

// checkSchemaIDs returns an error if the next records of the cursors may have the schema ids of another registry than the table's.
func (s *Service) checkSchemaIDs(t *controller.Topic, cursors []*cursor) error {
	switch {
	case !s.mirroredIDsAreForeign(t):
		return nil
	case t.MirroredBy() != "":
		return errMirrorIDs
	case slices.ContainsFunc(cursors, (*cursor).atMirroredRecord):
		return errFormerMirrorIDs
	}
	return nil
}

// mirroredIDsAreForeign reports whether the table has the wrong registry for any records that a link has copied to the topic. With
// schema.registry.url, the operator has chosen the registry.
func (s *Service) mirroredIDsAreForeign(t *controller.Topic) bool {
	if t.Origin == nil || t.KeepsLost() || len(s.o.Config.List("schema.registry.url")) > 0 {
		return false
	}
	schemas, ok := s.o.Image().Topic(topicconfig.Topic)
	if !ok || schemas.Origin == nil || !comesFromSourceOf(schemas, t) {
		return true
	}
	return t.MirroredBy() != "" && schemas.MirroredBy() == ""
}

// comesFromSourceOf reports whether _schemas was mirrored from the cluster to which the records of a mirror were produced. It is also true
// if a release up to 0.7.0 has switched the mirror, which left no record of its source.
func comesFromSourceOf(schemas, mirror *controller.Topic) bool {
	upstream := len(schemas.Origin.Via) - len(mirror.Origin.Via) // that cluster may mirror _schemas itself
	return upstream >= 0 && slices.Equal(schemas.Origin.Via[upstream:], mirror.Origin.Via)
}

// firstOwnEpoch returns the leader epoch from which the records of a former mirror are its own, or 0 for any other topic. A record that
// a link has copied has its source's leader epoch, and the mirror's own epochs are at least MirrorEpochGap above that. A partition
// whose current epoch is lower has never been mirrored.
func firstOwnEpoch(t *controller.Topic) kafkaproto.LeaderEpoch {
	if t.Origin == nil || t.MirroredBy() != "" {
		return 0
	}
	return max(t.Origin.PromotedAt, controller.MirrorEpochGap)
}

// atMirroredRecord reports whether a link has copied the next record of a former mirror.
func (c *cursor) atMirroredRecord() bool {
	return c.leaderEpoch >= c.firstOwnEpoch && c.p.EpochBelow(c.Position.Offset+1) < c.firstOwnEpoch
}

// mayBeMirrored reports whether a link may have copied a record of a former mirror that the table has passed. It needs only the
// table's progress, because the log may no longer have the record.
func (p *progress) mayBeMirrored(t *controller.Topic, partition int32, offset kafkaproto.Offset) bool {
	own := firstOwnEpoch(t)
	if own == 0 {
		return false
	}
	if partition < 0 || int(partition) >= min(len(p.Positions), len(t.Partitions)) {
		return true
	}
	if t.Partitions[partition].LeaderEpoch < own {
		return false
	}
	first := p.Positions[partition].firstEpochFrom(own)
	return first.Epoch < own || offset < first.Start
}
