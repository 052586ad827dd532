package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/timeline"
)

// A restored cluster begins with tables of its own. It cannot tell a disaster from a drill during an outage of the original, so it continues
// the original's table only on request:
//
//  1. It challenges the writer token of the timeline that writes the table, and gives up if a cluster responds.
//  2. It commits itself to the table's progress as the writer. Every commit requires an unchanged progress, and a committer refuses a table
//     with another writer, so the original can never add to the table again. Step 1 only protects a running original from a mistake.
//  3. It selects the table in its metadata. After a failure, repeating the request finds step 2 done.
//
// A restore raises the leader epochs beyond all that the original has used. So the table's positions locate the end of the shared history
// as they do after an unclean election. That does not hold for two restores of one timeline, which repeat each other's epochs.

// TakeOver makes a restored cluster continue the table that a topic had in the original cluster. The caller must have authorized the request.
func (s *Service) TakeOver(ctx context.Context, topic string) (result icebergstatus.TakenOver, err error) {
	t, swap, err := s.beginSwap(topic)
	if err != nil {
		return result, err
	}
	parent := swap.Old.Parent
	if parent == nil {
		return result, kafkaproto.ErrResourceNotFound.With("topic %s has no table to take over: it was not restored from a cluster in which it had one", topic)
	}
	if swap.Mode != "" && swap.Mode != parent.Mode {
		return result, kafkaproto.ErrInvalidRequest.With("the original table of topic %s has iceberg.mode=%s: set that mode first", topic, parent.Mode)
	}
	id := s.identity(s.o.Image(), t, *parent)
	records, err := s.becomeWriter(ctx, id, t, swap.Old.RestoredPartitions)
	if err != nil {
		return result, kafkaproto.ErrInvalidRequest.With("the table of topic %s cannot be taken over: %w", topic, err)
	}
	swap.New.TakenOver = true
	if swap.Mode == "" {
		swap.New.Own.Mode = parent.Mode
	} else {
		swap.Table = id.ID // a committer that binds the table itself would accept the loss of dead letters
	}
	if _, err := s.o.Submit(ctx, swap); err != nil {
		return result, err
	}
	if err := s.o.Warehouse.tables.RecordTakeOver(ctx, s.lineage[0], id); err != nil {
		return result, kafkaproto.ErrInvalidRequest.With("topic %s continues its table, but the catalog has no record of that: run the command again: %w", topic, err)
	}
	location := s.o.Warehouse.tables.Location(id)
	s.o.Logger.Info("took over an Iceberg table", "topic", topic, "location", location)
	return icebergstatus.TakenOver{Topic: topic, Location: location, Records: records}, nil
}

// becomeWriter takes steps 1 and 2, and returns the table's number of rows.
func (s *Service) becomeWriter(ctx context.Context, id table.Identity, t *controller.Topic, restoredPartitions int) (records int64, err error) {
	for range maxCommitAttempts {
		var rows *table.Table
		if rows, err = s.o.Warehouse.tables.Load(ctx, id); errors.Is(err, table.ErrNotFound) {
			return 0, fmt.Errorf("%s has no table: the brokers need the original's iceberg.warehouse.url and iceberg.catalog.* properties",
				s.o.Warehouse.tables.Location(id))
		} else if err != nil {
			return 0, err
		}
		if err = s.commitWriter(ctx, rows, id, t, restoredPartitions); !errors.Is(err, table.ErrConflict) {
			return rows.Totals().Records, err
		}
	}
	return 0, err
}

func (s *Service) commitWriter(ctx context.Context, rows *table.Table, id table.Identity, t *controller.Topic, restoredPartitions int) error {
	p, err := readProgress(rows, len(t.Partitions))
	writer := cmp.Or(p.Writer, id.Root)
	if err != nil || writer == s.lineage[0] {
		return err
	}
	_, name := timeline.ParseRoot(writer)
	if !slices.Contains(s.lineage, writer) {
		return fmt.Errorf("timeline %s has taken it over, and this cluster does not descend from that: restore with --timeline %[1]s, or keep the new table", name)
	}
	if err := s.o.Warehouse.checkStopped(ctx, writer); err != nil {
		return fmt.Errorf("timeline %s: %w", name, err)
	}
	p.handOver(s.lineage[0], restoredPartitions, t.MirroredBy() != "", s.o.Env.Clock.Now())
	for len(p.Positions) > len(t.Partitions) && !p.Positions[len(p.Positions)-1].started() {
		p.Positions = p.Positions[:len(p.Positions)-1]
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return rows.Commit(ctx, table.Change{Properties: map[string]string{progressProperty: string(text)}})
}

// handOver changes the writer. A mirror copies the records that the restore has lost again, so it must not give them up.
func (p *progress) handOver(writer string, restoredPartitions int, mirror bool, now time.Time) {
	p.Version = takenOverVersion
	p.Writer = writer
	for i := range p.Positions {
		at := &p.Positions[i]
		if i < restoredPartitions || mirror {
			at.Restored = at.started() && !mirror
			continue
		}
		if at.Offset > 0 {
			p.addGaps([]icebergstatus.Gap{{Kind: icebergstatus.Truncated, Partition: int32(i), To: int64(at.Offset), At: now.UTC()}})
		}
		*at = position{Offset: kafkaproto.NoOffset}
	}
}

// writableProgress returns the progress of the main table, or an error if that belongs to another timeline.
func (r *round) writableProgress() (progress, error) {
	p, err := readProgress(r.rows.Table, len(r.topic.Partitions))
	if writer := cmp.Or(p.Writer, r.topic.table.Root); err == nil && writer != r.s.lineage[0] {
		_, name := timeline.ParseRoot(writer)
		err = fmt.Errorf("the table belongs to another cluster, on timeline %s: if this cluster is to keep running, "+
			"give it a table of its own with `streambus iceberg new-table`", name)
	}
	return p, err
}

// takenOverTable returns the table that a topic has taken over, even while its iceberg.mode is disabled.
func (s *Service) takenOverTable(image *controller.Image, topic string) (table.Identity, bool) {
	if t, ok := image.Topic(topic); ok {
		if state := image.IcebergState(t.ID); state.TakenOver {
			return s.identity(image, t, *state.Parent), true
		}
	}
	return table.Identity{}, false
}
