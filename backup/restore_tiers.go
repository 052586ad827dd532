package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/tier"
)

// A restore aborts the transactions that were committed after its cut (see outcomes). It cannot do that in a tiered object, which is
// immutable and lists its aborted transactions in its footer. So the restored manifest ends before the first transaction whose outcome is in
// doubt, and the objects from there on are copied to the disk like pieces.
//
// Finding that transaction takes a scan, but only of the last objects. Uploads stop at the last stable offset, so all transactions in an object
// had ended when a round saw it. If that round is well before the cut, the object is final.

// finalAfter is how long before a restore point a round must be for its objects to be final. It also covers outcomes.lastCompleted.
const finalAfter = 4 * skewMillis

// recentlyTiered reports whether a log may have objects that are not final at a restore point.
func (h *history) recentlyTiered(at kafkaproto.Timestamp) bool {
	pinnedEarlier := h.state.Since != 0 && h.state.Since <= at-finalAfter
	return h.manifest != nil && h.newest > at-finalAfter && !pinnedEarlier
}

// cutTiers shortens the manifests of the node's logs.
func (r *restore) cutTiers(ctx context.Context) error {
	if _, ok := r.image.Topic(kafkaproto.TransactionsTopic); !ok {
		return nil
	}
	recent := map[kafkaproto.TopicPartition]*piece{}
	for id, l := range r.open {
		if l.origin.Link == "" && l.recentlyTiered(r.at) {
			recent[id] = nil
		}
	}
	if err := r.c.findLastPieces(ctx, r.at-finalAfter, recent); err != nil {
		return err
	}
	for id, earlier := range recent {
		if err := r.cutTier(ctx, r.open[id], earlier); err != nil {
			return fmt.Errorf("%s: %w", r.open[id].name(id), err)
		}
	}
	return nil
}

// findLastPieces sets each entry to a data piece of that log's last round up to a time, if there is one.
func (c *Catalog) findLastPieces(ctx context.Context, upTo kafkaproto.Timestamp, logs map[kafkaproto.TopicPartition]*piece) error {
	end, _ := slices.BinarySearch(c.times, upTo+1)
	for i, left := end-1, len(logs); i >= 0 && left > 0 && c.times[end-1]-c.times[i] <= millis(idlePieceInterval); i-- {
		tables, err := c.tables(ctx, c.at(c.times[i]))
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

// cutTier moves the objects that a log cannot adopt from its manifest to l.untiered. The objects that the earlier piece, which may be nil,
// has seen are final.
func (r *restore) cutTier(ctx context.Context, l *restoredLog, earlier *piece) error {
	objects := l.manifest.Objects
	scan := transactionScan{cut: l.manifest.Next(), open: map[kafkaproto.ProducerID]kafkaproto.Offset{}}
	for _, o := range objects {
		if earlier != nil && o.Next <= earlier.Tiered && o.Epoch <= earlier.Epoch {
			continue
		}
		data, err := r.download(ctx, l.manifest.Log, o)
		if err == nil {
			err = scan.add(r.outcomes, l, data)
		}
		if err != nil {
			return err
		}
	}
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
			l.markers[m.producer] = m.at
		}
	}
	return nil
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
		if o.inDoubt(b) {
			s.cut = min(s.cut, s.open[id])
		}
		delete(s.open, id)
		if b.MaxTimestamp() >= o.at-millis(remembered) {
			s.markers = append(s.markers, scannedMarker{id, b.BaseOffset(), b.MaxTimestamp()})
		}
	}
	return nil
}

// download returns an object's batches, or none if it is corrupt and gaps are accepted.
func (r *restore) download(ctx context.Context, storageID kafkaproto.TopicPartition, o tier.Object) ([]byte, error) {
	data, err := r.carrier.Batches(ctx, storageID, &o)
	if err != nil {
		return nil, skipCorrupt(recordIn(&r.found.Gaps, r.o.AcceptGaps), err)
	}
	if r.o.Progress != nil {
		r.o.Progress(int64(len(data)))
	}
	data, _, err = (&history{end: o.Next}).trim(data, 0)
	return data, err
}

// appendUntiered writes the objects that cutTier has taken from a log's manifest. It is called as late as possible, before the log's first
// piece, so that the outcomes of their transactions have been read.
func (r *restore) appendUntiered(ctx context.Context, l *restoredLog) error {
	for _, o := range l.untiered.Objects {
		data, err := r.download(ctx, l.untiered.Log, o)
		if err != nil {
			return err
		}
		n, err := l.append(r.outcomes, data)
		if err != nil {
			return err
		}
		r.found.Bytes += int64(n)
	}
	l.untiered.Objects = nil
	return nil
}
