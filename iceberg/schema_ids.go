package iceberg

// Records that a link has copied have the schema ids of the source's registry. In another registry, the same ids can name unrelated schemas,
// with which the records may decode without an error. Such records therefore wait until the table has the right registry.

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/registry/topicconfig"
)

const foreignIDs = "the schema ids of mirrored records belong to the source's registry: " +
	"set schema.registry.url to a registry with the same ids, which may be this cluster's own, or "

var (
	errMirrorIDs       = errors.New(foreignIDs + "mirror _schemas from that source without --rename")
	errFormerMirrorIDs = errors.New(foreignIDs + "start a new table after those records")
)

// checkSchemaIDs returns an error if the next records of the cursors may have the schema ids of another registry than the table's.
// With schema.registry.url, the operator has chosen the registry.
func (s *Service) checkSchemaIDs(t *controller.Topic, cursors []*cursor) error {
	if t.Origin == nil || t.KeepsLost() || len(s.o.Config.List("schema.registry.url")) > 0 {
		return nil
	}
	schemas, ok := s.o.Image().Topic(topicconfig.Topic)
	sameSource := ok && schemas.Origin != nil && comesFromSourceOf(schemas, t)
	switch {
	case t.MirroredBy() != "" && (!sameSource || schemas.MirroredBy() == ""):
		return errMirrorIDs
	case !sameSource && slices.ContainsFunc(cursors, func(c *cursor) bool { return c.atMirroredRecord(t.Origin) }):
		return errFormerMirrorIDs
	}
	return nil
}

// comesFromSourceOf reports whether _schemas was mirrored from the cluster to which the records of a mirror were produced. It is also true
// if a release up to 0.7.0 has switched the mirror, which left no record of its source.
func comesFromSourceOf(schemas, mirror *controller.Topic) bool {
	upstream := len(schemas.Origin.Via) - len(mirror.Origin.Via) // that cluster may mirror _schemas itself
	return upstream >= 0 && slices.Equal(schemas.Origin.Via[upstream:], mirror.Origin.Via)
}

// atMirroredRecord reports whether a link has copied the next record of a former mirror. Such a record has its source's leader epoch, and
// the mirror's own epochs are at least MirrorEpochGap above that.
func (c *cursor) atMirroredRecord(origin *controller.Origin) bool {
	ownEpochs := max(origin.PromotedAt, controller.MirrorEpochGap)
	return c.leaderEpoch >= ownEpochs && c.p.EpochBelow(c.Position.Offset+1) < ownEpochs
}
