package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

// A restore aborts the transactions that were committed after its cut (see outcomes). It cannot do that in a tiered object, which is
// immutable and lists its aborted transactions in its footer. So the restored manifest ends before the first transaction whose outcome is in
// doubt, and the objects from there on are copied to the disk like pieces.
//
// Finding that transaction takes a scan, but only of the last objects. Uploads stop at the last stable offset, so all transactions in an object
// had ended when a round saw it. If that round is well before the cut, the object is final.

// finalAfter is how long before a restore point a round must be for its objects to be final. It also covers outcomes.lastCompleted.
const finalAfter = 4 * skewMillis

// lastFinal returns the last round whose objects are final at a restore point.
func (c *Catalog) lastFinal(point kafkaproto.Timestamp) kafkaproto.Timestamp {
	return c.steps.before(point, time.Duration(finalAfter-1)*time.Millisecond) - 1
}

// recentlyTiered reports whether a log may have objects that are not final. final is the result of lastFinal.
func (h *history) recentlyTiered(final kafkaproto.Timestamp) bool {
	pinnedEarlier := h.state.Since != 0 && h.state.Since <= final
	return h.manifest != nil && h.newest > final && !pinnedEarlier
}

// cutTiers shortens the manifests of the node's logs.
func (r *restore) cutTiers(ctx context.Context) error {
	if _, ok := r.image.Topic(kafkaproto.TransactionsTopic); !ok {
		return nil
	}
	final := r.c.lastFinal(r.at)
	recent := map[kafkaproto.TopicPartition]*piece{}
	for id, l := range r.open {
		if l.origin.Link == "" && l.recentlyTiered(final) {
			recent[id] = nil
		}
	}
	if err := r.c.findLastPieces(ctx, final, recent); err != nil {
		return err
	}
	scans, err := r.scanTiers(ctx, recent)
	if err != nil {
		return err
	}
	for l, scan := range scans {
		l.cutTier(scan)
	}
	return nil
}

func (r *restore) newTieredReader(ctx context.Context) tieredReader {
	return newTieredReader(ctx, resources.CommandTransfers(), r.carrier, recordIn(&r.found.Gaps, r.o.AcceptGaps), r.o.Progress)
}

// scanTiers scans the objects of some logs. Those that a log's earlier piece, which may be nil, has seen are final.
func (r *restore) scanTiers(ctx context.Context, logs map[kafkaproto.TopicPartition]*piece) (map[*restoredLog]*transactionScan, error) {
	scans := map[*restoredLog]*transactionScan{}
	objects := r.newTieredReader(ctx)
	for id, earlier := range logs {
		l := r.open[id]
		scan := &transactionScan{cut: l.manifest.Next(), open: map[kafkaproto.ProducerID]kafkaproto.Offset{}}
		scans[l] = scan
		for _, o := range l.manifest.Objects {
			if earlier != nil && o.Next <= earlier.Tiered && o.Epoch <= earlier.Epoch {
				continue
			}
			objects.read(l.manifest.Log, o, func(batches []byte) error {
				if err := scan.add(r.outcomes, l, batches); err != nil {
					return fmt.Errorf("%s: %w", l.name(id), err)
				}
				return nil
			})
		}
	}
	return scans, objects.Wait()
}

// findLastPieces sets each entry to a data piece of that log's last round up to a time, if there is one.
func (c *Catalog) findLastPieces(ctx context.Context, upTo kafkaproto.Timestamp, logs map[kafkaproto.TopicPartition]*piece) error {
	end, _ := slices.BinarySearch(c.times, upTo+1)
	inRange := func(i int) bool {
		return i >= 0 && c.steps.between(c.times[i], c.times[end-1]) <= millis(idlePieceInterval)
	}
	for i, left := end-1, len(logs); left > 0 && inRange(i); {
		var chunks []chunkID
		for ; inRange(i) && len(chunks) < readers; i-- {
			chunks = append(chunks, c.at(c.times[i])...)
		}
		tables, err := c.tables(ctx, chunks)
		if err != nil {
			return err
		}
		for _, t := range tables {
			for _, p := range t.pieces {
				if found, wanted := logs[p.log()]; wanted && found == nil && p.kind() == kindData {
					logs[p.log()] = &p
					left--
				}
			}
		}
	}
	return nil
}

// cutTier moves the objects that a log cannot adopt from its manifest to l.untiered.
func (l *restoredLog) cutTier(scan *transactionScan) {
	objects := l.manifest.Objects
	for _, first := range scan.open { // their markers are in the pieces
		scan.cut = min(scan.cut, first)
	}
	if i := slices.IndexFunc(objects, func(o tier.Object) bool { return o.Next > scan.cut }); i >= 0 {
		l.untiered = tier.Manifest{Log: l.manifest.Log, Objects: objects[i:]}
		l.next = objects[i].First
		l.manifest.Objects = objects[:i]
		if i == 0 {
			l.manifest = nil
		}
	}
	for _, m := range scan.markers {
		if m.offset < l.next {
			l.markers[m.producer] = l.markers[m.producer].add(m.at)
		}
	}
}

// transactionScan finds the first offset of the transactions that a restore may abort.
type transactionScan struct {
	cut     kafkaproto.Offset
	open    map[kafkaproto.ProducerID]kafkaproto.Offset
	markers []scannedMarker // recent ones
}

type scannedMarker struct {
	producer kafkaproto.ProducerID
	offset   kafkaproto.Offset
	at       kafkaproto.Timestamp
}

func (s *transactionScan) add(o *outcomes, l *restoredLog, data []byte) error {
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err != nil {
			return err
		}
		data = rest
		if !b.IsTransactional() || l.mirrored(b) {
			continue
		}
		id := b.ProducerID()
		if _, ok := s.open[id]; !ok {
			s.open[id] = b.BaseOffset()
		}
		if !b.IsControl() {
			continue
		}
		if l.inDoubt(o, b) {
			s.cut = min(s.cut, s.open[id])
		}
		delete(s.open, id)
		if b.MaxTimestamp() >= o.at-millis(remembered) {
			s.markers = append(s.markers, scannedMarker{id, b.BaseOffset(), b.MaxTimestamp()})
		}
	}
	return nil
}

// stageUntiered downloads the objects that cutTier has taken from all manifests to files, so that appendUntiered does not wait for the
// store once per log. Those that an earlier run has appended, and accepted gaps, leave restoredLog.untiered.
func (r *restore) stageUntiered(ctx context.Context) error {
	objects := r.newTieredReader(ctx)
	for _, l := range r.open {
		wanted := l.untiered.Objects
		l.untiered.Objects = nil
		for _, o := range wanted {
			if o.Next <= l.resumedAt {
				continue
			}
			objects.read(l.untiered.Log, o, func(batches []byte) error {
				o.Size = uint32(len(batches)) // of the file
				l.untiered.Objects = append(l.untiered.Objects, o)
				f, err := r.o.Env.FS.Create(r.stagedPath(l, o))
				if err != nil {
					return err
				}
				_, err = f.WriteVAt([][]byte{batches}, 0)
				return errors.Join(err, f.Close())
			})
		}
	}
	return objects.Wait()
}

func (r *restore) stagedPath(l *restoredLog, o tier.Object) string {
	return filepath.Join(r.scratchDir(), fmt.Sprintf("%x-%d-%s", l.id.Topic[:], l.id.Partition, o.Name))
}

// appendUntiered writes a log's staged objects. It is called as late as possible, before the log's first piece, so that the outcomes of
// their transactions have been read.
func (r *restore) appendUntiered(l *restoredLog) error {
	for _, o := range l.untiered.Objects {
		f, err := r.o.Env.FS.Open(r.stagedPath(l, o))
		if err != nil {
			return err
		}
		batches := make([]byte, o.Size)
		_, err = f.ReadAt(batches, 0)
		if err := errors.Join(err, f.Close(), r.o.Env.FS.Remove(r.stagedPath(l, o))); err != nil {
			return err
		}
		if err := r.write(l, batches); err != nil {
			return err
		}
	}
	l.untiered.Objects = nil
	return nil
}
