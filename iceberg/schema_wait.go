package iceberg

import (
	"time"

	"github.com/streambus/streambus/controller/topicconfig"
)

// maxSchemaWait is how long an unknown schema id may hold up a table.
const maxSchemaWait = 10 * time.Minute

// schemaWait decides whether an unknown schema id is an error rather than a dead letter. A link copies _schemas independently of other
// topics, so a valid record can precede its schema.
type schemaWait struct {
	record *partitionPosition // one that waits, or nil
	since  time.Time
}

func (s *Service) schemasAreMirrored() bool {
	t, ok := s.o.Image().Topic(topicconfig.Topic)
	return ok && t.MirroredBy() != "" && len(s.o.Config.List("schema.registry.url")) == 0
}

func (w *schemaWait) allowed(now time.Time) bool {
	return w.record == nil || now.Sub(w.since) < maxSchemaWait
}

// update records a committed round. An expired wait starts again only after the backlog, so that many invalid ids cause one delay.
func (w *schemaWait) update(now time.Time, positions []position, waiting *partitionPosition, backlog bool) {
	if w.record != nil && positions[w.record.Partition].Offset != w.record.Position.Offset && (w.allowed(now) || !backlog) {
		w.record = nil
	}
	if w.record == nil {
		*w = schemaWait{waiting, now}
	}
}
