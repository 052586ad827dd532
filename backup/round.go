package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
)

// round collects the pieces that one node uploads for one restore point.
//
// Each log first gets a data piece with its new records. If the store has nothing to continue from, that piece is a full copy, and the round
// takes as long as it needs: no complete restore point can exist before it ends. The periodic full copy only shortens the chain that a restore
// reads, so it is spread over many rounds (see refresh). A log that cannot be read is marked incomplete and does not hold up the others.
type round struct {
	w         *Writer
	ctx       context.Context
	at        kafkaproto.Timestamp // its number
	due       time.Time
	hold      *partition.BackupHold // nil on a node without partitions
	positions map[kafkaproto.TopicPartition]position
	chunk     builder
	uploads   uploads
	link      link
	hash      tableHash // of the last uploaded chunk
	names     []string  // of the uploaded chunks
	bytes     int64     // uploaded
	read      int64     // bytes of records
	failures  error     // of logs that this node still leads
	complete  bool      // it is in the store, with all its logs
}

// end stops the uploads of a round that has failed, and records the outcome.
func (r *round) end() {
	r.cancelUploads()
	r.w.failedChunks = max(r.w.failedChunks, len(r.names))
	if r.complete {
		r.w.failedChunks = 0
		r.w.progress.completeRound(r.due)
	}
}

// begin is the first offset that the backup must copy. Earlier records are deleted or tiered.
func (l led) begin() kafkaproto.Offset { return max(l.Start, l.Local, l.Tiered) }

// piece returns an empty piece of the log.
func (l led) piece(k kind, from kafkaproto.Offset) piece {
	id := l.p.ID()
	p := piece{Topic: id.Topic, Partition: id.Partition, Epoch: l.Epoch, Start: l.Start, From: from, Next: from, Cut: from, Tiered: l.Tiered}
	p.setKind(k)
	return p
}

// continues reports whether the earlier pieces and the records from old.next on add up to the log.
func (l led) continues(old position) bool {
	return old.epoch == l.Epoch && old.generation == l.Generation && old.next >= l.begin() && old.tiered <= l.begin() && !l.overtaken(old.next, old.seen)
}

// overtaken reports whether compaction may have removed tombstones or transaction markers that the backup does not have yet. A restore
// would then bring back deleted keys and aborted records from the earlier pieces, so the log needs a full backup.
func (l led) overtaken(next kafkaproto.Offset, seen kafkaproto.Timestamp) bool {
	return next < l.Acknowledged && l.p.MayHaveExpired(next, l.steps.notBefore(seen))
}

var (
	errOvertaken = errors.New("compaction has overtaken the backup; the next round copies the whole partition")
	errRead      = errors.New("read failed")
	errNewEpoch  = errors.New("the leader epoch has changed")
	errRemoved   = errors.New("the round is late, and compaction or DeleteRecords has not waited for it; the next round makes a restore point")
)

// addAll calls add for each log. The records of diskless logs may have to come from the store, so their first reads run ahead, and fill the cache.
func (r *round) addAll(all []led) error {
	ahead := objstore.NewTransfers(r.ctx, r.w.o.memory()/8)
	for i := 0; i < len(all) && ahead.Err() == nil; i++ {
		l := &all[i]
		add := func() error {
			if err := r.add(l); err != nil {
				return fmt.Errorf("%s-%d: %w", l.p.TopicName(), l.p.ID().Partition, err)
			}
			if pos := r.positions[l.p.ID()]; !r.refreshes(l.p.ID(), pos) {
				r.hold.Release(&l.p.Holds, pos.next)
			}
			return nil
		}
		from := max(r.w.at[l.p.ID()].next, l.begin())
		if !l.p.HasReferences() || from >= l.Acknowledged {
			ahead.Fail(add())
			continue
		}
		ahead.GoInOrder(readBytes, func(context.Context) error {
			if read, err := l.p.ReadLog(l.Epoch, from, readBytes, nil); err == nil { // add reports errors
				read.Release()
			}
			return nil
		}, add)
	}
	return ahead.Wait()
}

// add adds the data pieces of one log, unless nothing about it has changed.
func (r *round) add(l *led) error {
	id := l.p.ID()
	pos, known := r.w.at[id]
	whole := !known || !l.continues(pos)
	if whole {
		pos = position{epoch: l.Epoch, generation: l.Generation, next: l.begin(), seen: r.at, whole: r.at}
	}
	l.Acknowledged = max(l.Acknowledged, pos.next) // a held leader's may lag
	unchanged := !whole && pos.next == l.Acknowledged && pos.start == l.Start && pos.tiered == l.Tiered && pos.pinned == l.Manifest
	if unchanged && r.w.steps.between(pos.told, r.at) < millis(idlePieceInterval) && !r.w.copyIsDue(id, pos.whole, r.at) {
		pos.seen = r.at
		r.positions[id] = pos
		return nil
	}
	p := l.piece(kindData, pos.next)
	p.Whole = whole
	p.Since = pos.whole
	start := l.Start
	err := r.copy(l, &p, newCutter(r.w.label, l.p.TopicName()), nil)
	if err != nil && !errors.Is(err, errRead) {
		return err
	}
	if !whole && l.overtaken(pos.next, pos.seen) { // while it was being read
		return errOvertaken
	}
	if err == nil && r.lostRecords(l, start) {
		err = errRemoved
	}
	pos.next = p.Next
	r.addState(l, &pos)
	pos.start = l.Start
	pos.tiered = l.Tiered
	pos.cut = p.Cut
	if err != nil {
		r.addIncomplete(l, err)
		pos.told = 0
	} else {
		pos.seen = r.at
		pos.told = r.at
	}
	if !p.Whole { // else the first piece of the full copy was never added
		r.positions[id] = pos
	}
	return nil
}

// lostRecords reports whether a copy that began with the log start offset start lacks records that the round's restore point needs. Those that
// retention has removed do not count: a restored cluster would delete them at once.
func (r *round) lostRecords(l *led, start kafkaproto.Offset) bool {
	compacted, deleted := r.hold.Overridden(&l.p.Holds)
	return compacted || (deleted && l.Start != start)
}

func (r *round) addIncomplete(l *led, err error) {
	p := l.piece(kindIncomplete, l.Acknowledged)
	p.Whole = errors.Is(err, errRemoved)
	r.addPiece(p, len(r.chunk.data))
	if now, lost := l.p.Span(); lost == nil && now.Epoch == l.Epoch {
		r.failures = errors.Join(r.failures, fmt.Errorf("%s-%d: %w", l.p.TopicName(), l.p.ID().Partition, err))
	}
}

// addState adds the log's generation and the epoch of its last record, and pins its manifest, or refers to the round that has pinned it.
func (r *round) addState(l *led, pos *position) {
	start := len(r.chunk.data)
	switch {
	case l.Manifest == nil:
		pos.pinnedAt = 0
	case l.Manifest != pos.pinned || pos.pinnedAt < pos.whole:
		r.chunk.data = append(r.chunk.data, encodePinned(l.Manifest)...)
		pos.pinnedAt = r.at
	}
	pos.pinned = l.Manifest
	last := l.p.EpochBelow(pos.next)
	if l.Manifest != nil || l.Generation != 0 || last != l.Epoch && last >= 0 {
		p := l.piece(kindState, kafkaproto.Offset(l.Generation))
		p.Since = pos.pinnedAt
		p.Next = pos.next
		p.Cut = kafkaproto.Offset(last)
		r.addPiece(p, start)
	}
}

// refresh advances the periodic full copies that are due, those in progress first. It uses half the interval, but always copies more than the
// round's new records, so that each copy catches up with its log.
func (r *round) refresh(all []led) error {
	minimum := 2*r.read + readBytes
	deadline := r.due.Add(r.w.o.Interval / 2)
	spent := func() bool { return r.read >= minimum && !r.w.o.Env.Clock.Now().Before(deadline) }
	for _, inProgress := range []bool{true, false} {
		for i := range all {
			id := all[i].p.ID()
			pos := r.positions[id]
			if !r.refreshes(id, pos) || (r.w.at[id].copyBegan != 0) != inProgress {
				continue
			}
			if !spent() {
				if err := r.refreshLog(all[i], &pos, spent); err != nil {
					return err
				}
				r.positions[id] = pos
			}
			r.hold.Release(&all[i].p.Holds, pos.next)
		}
	}
	return nil
}

// refreshes reports whether the round may advance a log's periodic full copy.
func (r *round) refreshes(id kafkaproto.TopicPartition, pos position) bool {
	return pos.told == r.at && pos.whole != r.at && r.w.copyIsDue(id, pos.whole, r.at)
}

func (r *round) refreshLog(l led, pos *position, spent func() bool) error {
	restart := pos.copyBegan == 0 || pos.copyNext < l.begin()
	if !restart && l.overtaken(pos.copyNext, pos.copyBegan) {
		restart = true
		spent = nil // spread out, the copy would be overtaken again
	}
	if restart {
		pos.copyBegan = r.at
		pos.copyNext = l.begin()
	}
	p := l.piece(kindCopy, pos.copyNext)
	p.Whole = restart
	start := l.Start
	err := r.copy(&l, &p, nil, spent)
	if errors.Is(err, errRead) || !restart && l.overtaken(pos.copyNext, pos.copyBegan) && err == nil {
		if err != nil {
			r.w.failed(fmt.Errorf("full copy of %s-%d: %w", l.p.TopicName(), p.log().Partition, err))
		}
		if p.Whole {
			pos.copyBegan = 0
		}
		return nil
	}
	pos.copyNext = p.Next
	if err == nil && p.Next >= l.Acknowledged && !r.lostRecords(&l, start) { // else the copy serves only later points
		end := l.piece(kindCopyEnd, p.Next)
		end.Cut = pos.cut
		r.addPiece(end, len(r.chunk.data))
		pos.whole = pos.copyBegan
		pos.copyBegan = 0
	}
	return err
}

// copy adds pieces from p.Next up to l.Acknowledged, or until spent, which may be nil, reports true. It leaves p empty at the offset that it
// has reached. If retention overtakes it, it continues at the new log start offset. Errors of the log wrap errRead.
func (r *round) copy(l *led, p *piece, cut *cutter, spent func() bool) error {
	var cursor log.Cursor
	for {
		if len(r.chunk.data) >= r.chunkLimit() {
			if err := r.put(false); err != nil {
				return err
			}
		}
		start := len(r.chunk.data)
		var err error
		paused := false
		for err == nil && p.Next < l.Acknowledged && len(r.chunk.data) < r.chunkLimit() && !paused {
			err = r.readBatches(l, p, cut, &cursor)
			paused = spent != nil && spent()
		}
		if err == nil || p.Next > p.From {
			p.Cut = cut.end(p.Next)
			r.addPiece(*p, start)
			p.Whole = false
			p.From = p.Next
		}
		if err == nil && (paused || p.Next >= l.Acknowledged) {
			return nil
		}
		if err == nil {
			continue
		}
		now, lost := l.p.Span()
		if lost != nil || now.Epoch != l.Epoch || now.Start <= p.Next {
			return fmt.Errorf("%w at offset %d: %w", errRead, p.Next, err)
		}
		l.Start = min(now.Start, l.Acknowledged)
		l.Tiered = kafkaproto.NoOffset
		l.Manifest = nil
		since := p.Since
		*p = l.piece(p.kind(), l.Start)
		p.Whole = true
		p.Since = since
		cursor = log.Cursor{}
	}
}

// addPiece adds a piece whose bytes are the chunk's data from start on.
func (r *round) addPiece(p piece, start int) {
	data := r.chunk.data[start:]
	p.Position = uint32(start)
	p.Length = uint32(len(data))
	p.Sum = crc32.Checksum(data, castagnoli)
	r.chunk.pieces = append(r.chunk.pieces, p)
}

// readBytes is the size of one read from a log.
const readBytes = 1 << 20

// readBatches appends the batches of one read to the chunk and advances p.Next. After an error both are unchanged.
func (r *round) readBatches(l *led, p *piece, cut *cutter, cursor *log.Cursor) error {
	read, err := l.p.ReadLog(l.Epoch, p.Next, min(r.chunkLimit()-len(r.chunk.data), readBytes), cursor)
	if err != nil {
		return err
	}
	read.Background()
	r.chunk.grow(read.Bytes, r.chunkLimit())
	data, err := read.Append(r.chunk.data)
	read.Release()
	if err != nil {
		return err
	}
	if now, err := l.p.Span(); err != nil || now.Epoch != l.Epoch {
		return cmp.Or(err, errNewEpoch) // a successor's records may have replaced the uncommitted ones during the read
	}
	next := l.Acknowledged // if only offsets without records follow
	for rest := data[len(r.chunk.data):]; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return err
		}
		if b.BaseOffset() >= l.Acknowledged { // not acknowledged when the round began
			data = data[:len(data)-len(rest)]
			next = l.Acknowledged
			break
		}
		cut.add(b)
		next = b.NextOffset()
		rest = tail
	}
	r.read += int64(len(data) - len(r.chunk.data))
	r.chunk.data = data
	p.Next = next
	return nil
}

// finish adds the round's summary and uploads the last chunk, which marks the round as complete.
func (r *round) finish(metadata kafkaproto.Timestamp) error {
	if r.uploads.transfers != nil && len(r.chunk.pieces) > 0 { // these records need not wait for the other uploads
		if err := r.put(false); err != nil {
			return err
		}
	}
	s := roundSummary{metadata: metadata, oldest: r.at, retention: millis(r.w.o.Keep)}
	s.held = r.hold == nil || r.hold.Effective()
	if r.w.label != r.at {
		s.label = r.w.label
	}
	for _, pos := range r.positions {
		s.oldest = min(s.oldest, pos.whole, cmp.Or(pos.pinnedAt, r.at))
	}
	r.addPiece(r.link.addTo(s.piece()), len(r.chunk.data))
	return r.put(true)
}
