package link

// An unpaired source stays writable after a switchover, so an overlooked producer can still get acknowledgements there.
// The link therefore records where each log ended, and watches the source until the link is deleted. Late writes are
// the committed records that the source has and this cluster lacks:
//
//   - Records at or after the recorded end, which is 0 for a topic or partition that was created later.
//   - Earlier records of a transaction that was open at the switchover, which aborted it here, and that the source has
//     committed since.
//
// The records that `link back` has copied are none. A log that has only grown by markers has none either, so the logs must
// be read. `link save` copies late writes to TOPIC.lost and then advances the recorded ends.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// switchRecord is stored in the metadata change that decides a switchover.
type switchRecord struct {
	Topics map[string][]copying.Boundary `json:"topics"` // by the source's topic ID, then by partition
	Names  map[string]string             `json:"names"`  // of the switched topics at the source, by ID
	// Switched is like Topics, but never advances, and has all open transactions. `link back` starts there. Release 0.7.0 omits it.
	Switched map[string][]copying.Boundary `json:"switched,omitzero"`
	// Unsaved lists the topics in which late writes were found. Only `link save` clears it, because the source may become
	// unreachable, or delete them.
	Unsaved []string `json:"unsaved,omitempty"`
	// Users has the hashOfCredential of each SCRAM user at the switch, by userKey. Release 0.7.0 omits it.
	Users map[string]int64 `json:"users,omitempty"`
	// Passwords has the credentials that this cluster has, or has had and the source still has, by userKey. Until it is set, Users
	// stands in for it. Release 0.9.0 omits it.
	Passwords map[string]sharedPassword `json:"passwords,omitzero"`
	// Producer is the source's producer ID with which `link back` copies. Its records are no late writes.
	Producer *int64 `json:"producer,omitempty"`
}

func (r *switchRecord) at(topic kafkaproto.TopicID, partition int32) *copying.Boundary {
	id := topic.String()
	for len(r.Topics[id]) <= int(partition) {
		r.Topics[id] = append(r.Topics[id], copying.Boundary{})
	}
	return &r.Topics[id][partition]
}

// boundaryOf is like at, but does not change the record.
func (r *switchRecord) boundaryOf(topic kafkaproto.TopicID, partition int32) copying.Boundary {
	return elementOr(r.Topics[topic.String()], partition)
}

// sharedBoundary returns the boundary at the switch. It is zero for a later partition.
func (r *switchRecord) sharedBoundary(topic kafkaproto.TopicID, partition int32) copying.Boundary {
	return elementOr(r.Switched[topic.String()], partition)
}

func elementOr(boundaries []copying.Boundary, partition int32) copying.Boundary {
	if int(partition) < len(boundaries) {
		return boundaries[partition]
	}
	return copying.Boundary{}
}

func (r *switchRecord) advance(read *sourceTail) {
	b := r.at(read.topic.TopicID, read.Partition)
	*b = b.Advance(read.next)
}

// recordSwitch adds the ends of the mirrors to the link that is about to be stored. all must have a report of each
// partition. A record that is still copied after that report counts as a late write too, which is the safe error.
// A second call, with fewer open transactions, keeps Switched.
func (s *source) recordSwitch(l *controller.Link, all *report) {
	record := &switchRecord{Topics: map[string][]copying.Boundary{}, Names: map[string]string{}}
	image := s.Quorum.Image()
	for _, p := range all.Partitions {
		if t, ok := image.Topic(p.Topic); ok && t.MirroredBy() == l.Name {
			*record.at(t.Origin.SourceID, p.Partition) = copying.Boundary{End: max(p.End, 0), Open: slices.Clone(p.Open)}
			record.Names[t.Origin.SourceID.String()] = s.sourceName(t.Name)
		}
	}
	next := storedOf(l)
	record.Users = map[string]int64{}
	for u, credential := range image.ScramCredentials() {
		record.Users[userKey(u)] = hashOfCredential(u, credential)
	}
	record.Switched = record.Topics
	if first := next.Progress.Switch; first != nil {
		record.Switched = first.Switched
	}
	next.Progress.Switch = record
	l.Settings = next.encode()
}

// switchOf returns the record of a link's switchover, or nil if the link does not watch its source.
func switchOf(l *controller.Link) *switchRecord {
	if l.State != controller.LinkLeading {
		return nil
	}
	return storedOf(l).Progress.Switch
}

// errSourceUnreachable is the normal end of a migration, so it does not prevent the deletion of the link.
var errSourceUnreachable = errors.New("cannot check the source for late writes")

// isGone reports whether an error may mean that the source is retired, unlike a failed authentication or TLS handshake.
func isGone(err error) bool {
	op, isNet := errors.AsType[*net.OpError](err)
	return isNet && op.Op == "dial" || errors.Is(err, context.DeadlineExceeded) || copying.IsStopped(err) // see checkCluster
}

// checkUnlisted returns an error unless the source confirms that topics do not exist. Its list of all topics silently
// omits those that the link's user may not describe.
func (s *source) checkUnlisted(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	m, err := s.metadata(ctx, names)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		if t.ErrorCode != kafkaproto.ErrUnknownTopicOrPartition.Num {
			err = errors.Join(err, s.sourceError(t.ErrorCode, "Read", "--topic "+textOf(t.Topic)))
		}
	}
	return err
}

// grownLogs returns the switched or selected partitions of the source that extend beyond their boundaries. After an
// error the result is partial. For copying, see withoutCopies.
func (s *source) grownLogs(ctx context.Context, record *switchRecord, copying bool) (grown []*sourceTail, err error) {
	limited, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	m, err := s.metadata(limited, nil)
	if isGone(err) {
		return nil, fmt.Errorf("%w: %w", errSourceUnreachable, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%v: %w: correct the link with `link alter --from-profile`", errSourceUnreachable, err)
	}
	other, err := s.readPeerState(ctx, true)
	if err != nil {
		return nil, err
	}
	var partitions []topicPartition
	tails := map[topicPartition]*sourceTail{}
	unlisted := maps.Clone(record.Names)
	for i := range m.Topics {
		t := &m.Topics[i]
		name := textOf(t.Topic)
		id := kafkaproto.TopicID(t.TopicID).String()
		delete(unlisted, id)
		if record.Names[id] == "" && !s.topics.selects(name) || s.neverCopies(t, other) || slices.Contains(other.Via[name], s.Quorum.Image().ClusterID()) {
			continue
		}
		for _, p := range t.Partitions {
			if p.Partition < 0 || int(p.Partition) >= len(t.Partitions) {
				return nil, fmt.Errorf("the source lists only some partitions of %s", name)
			}
			at := topicPartition{Topic: s.Rename + name, Partition: p.Partition}
			partitions = append(partitions, at)
			tails[at] = &sourceTail{topicPartition: at, topic: t, leader: p.Leader, boundary: record.boundaryOf(t.TopicID, p.Partition), copier: record.Producer}
		}
	}
	ends, err := s.listOffsetsOf(ctx, partitions, partition.LatestTimestamp)
	partitions = nil
	for _, end := range ends {
		if tail := tails[end.topicPartition]; end.Offset > tail.boundary.End {
			tail.end = end.Offset
			partitions = append(partitions, end.topicPartition)
		}
	}
	starts, startsErr := s.listOffsetsOf(ctx, partitions, partition.EarliestTimestamp)
	for _, start := range starts {
		tail := tails[start.topicPartition]
		tail.start = start.Offset
		grown = append(grown, tail)
	}
	grown, marksErr := s.withoutCopies(ctx, record, grown, copying)
	return grown, errors.Join(err, startsErr, marksErr, s.checkUnlisted(ctx, slices.Sorted(maps.Values(unlisted))))
}

// withoutCopies omits the logs that have grown only by this cluster's copies, and sets the ranges of those in the others. The marks are read
// after the logs' offsets, so they have every batch below those at least as a pending one.
//
// With copying, it omits a log that ends with the length of a pending batch too, because its sender is about to read that.
func (s *source) withoutCopies(ctx context.Context, record *switchRecord, grown []*sourceTail, copying bool) (others []*sourceTail, _ error) {
	if record.Producer == nil {
		return grown, nil
	}
	var keys []string
	for _, tail := range grown {
		keys = append(keys, copyback.MarkKey(*record.Producer, tail.topic.TopicID, tail.Partition))
	}
	var marks []*copyback.Mark
	err := s.retry(ctx, settleTimeout, func() (err error) {
		marks, err = s.readMarks(ctx, keys)
		return err
	})
	if err != nil {
		return nil, err
	}
	for i, tail := range grown {
		m := cmp.Or(marks[i], &copyback.Mark{})
		tail.own = m.Own
		next := tail.own.Pass(tail.boundary.First())
		isPending := m.IsPending(tail.end - next)
		if m.IsPending(tail.start-next) && next >= m.At { // before it was read back
			tail.own = append(slices.Clone(m.Own), [2]int64{next, tail.start})
		}
		if next < tail.end && (!copying || !isPending) {
			others = append(others, tail)
		}
	}
	return others, nil
}

// findLateWrites adds to record.Unsaved, and returns that list as text, also with an error. It advances the record past
// markers and aborted records, which would count as late writes once the source has deleted them.
func (s *source) findLateWrites(ctx context.Context, record *switchRecord, copying bool) (topics string, err error) {
	grown, err := s.grownLogs(ctx, record, copying)
	errFound := errors.New("found a late write")
	var mu sync.Mutex // guards record and err
	inParallel(grown, maxConcurrentTails, func(tail *sourceTail) {
		mu.Lock()
		known := slices.Contains(record.Unsaved, tail.Topic)
		mu.Unlock()
		if known {
			return
		}
		readErr := s.readTail(ctx, tail, func([]byte) error { return errFound })
		mu.Lock()
		defer mu.Unlock()
		switch {
		case !errors.Is(readErr, errFound) && tail.expired == 0 && !tail.blocked:
			err = errors.Join(err, wrapError(tail.String(), readErr))
			record.advance(tail)
		case !slices.Contains(record.Unsaved, tail.Topic):
			record.Unsaved = append(record.Unsaved, tail.Topic)
		}
	})
	return listOf(record.Unsaved), err
}

func (s *source) lateWritesError(topics string) error {
	if topics == "" {
		return nil
	}
	return fmt.Errorf("the source has received late writes, which this cluster lacks, in %s: move their producers here, "+
		"then run `streambus link save %s`", topics, s.opened.Name)
}

// watchSource is the periodic task that reports late writes, and the group members that have stayed at the source.
func (r *runningLink) watchSource(ctx context.Context, l *controller.Link) error {
	record := switchOf(l)
	if record == nil {
		return nil
	}
	if isGoingBack(l) { // that command looks for late writes itself
		r.lateWrites.Store(false)
		return goingBackError(l)
	}
	topics, err := r.findLateWrites(ctx, record, copiesBack(r.Quorum.Image()))
	next := storedOf(l)
	next.Progress.Switch = record
	c := controller.AlterLink{Link: *l}
	c.Link.Settings = next.encode()
	if c.Link.Settings != l.Settings {
		// This fails if `link save` has changed the link meanwhile, which makes the result stale.
		storeErr := r.alter(ctx, c)
		if !errors.Is(storeErr, kafkaproto.ErrInvalidUpdateVersion) {
			err = errors.Join(err, storeErr)
		}
	}
	if errors.Is(err, errSourceUnreachable) && copiesBack(r.Quorum.Image()) {
		err = fmt.Errorf("%w: the copy resumes when the source responds", err)
	} else if errors.Is(err, errSourceUnreachable) {
		err = fmt.Errorf("%w: if the source is retired, run `streambus link delete %s`", err, l.Name)
	} else if r.copies("groups") {
		err = errors.Join(err, r.checkMembers(ctx))
	}
	r.lateWrites.Store(topics != "")
	return errors.Join(r.lateWritesError(topics), err)
}

// checkLateWrites returns the objections to deleting a link, which ends the watch.
func (s *source) checkLateWrites(ctx context.Context, l *controller.Link) *findings {
	f := &findings{}
	record := switchOf(l)
	if record == nil {
		return f
	}
	if hasGoneBack(l) {
		f.note("warning: this cluster accepts writes again, which the source would not receive: stop it")
		return f
	}
	if isGoingBack(l) {
		f.object(goingBackError(l))
	}
	ctx, cancel := context.WithTimeout(ctx, lateWritesTimeout)
	defer cancel()
	if copiesBack(s.Quorum.Image()) {
		f.note("warning: this ends the copy to the source, which lacks %d records, and the way back", s.gather(ctx).lag().RecordsBehind)
	}
	topics, err := s.findLateWrites(ctx, record, false)
	f.object(s.lateWritesError(topics))
	if errors.Is(err, errSourceUnreachable) && topics == "" {
		f.note("warning: %v. None are known, but any since the link last reached it would be missed", err)
	} else {
		f.object(err)
	}
	return f
}

// lateWritesTimeout limits how long a command reads the source, so that it responds within the command line's default
// timeout.
const lateWritesTimeout = 20 * time.Second

// save serves `link save`. A repetition after a failure saves no record twice: it starts at the same boundary, and so
// produces the same lostBatches.
func (s *Service) save(ctx context.Context, r *request) (any, error) {
	l, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	record := switchOf(l)
	if record == nil {
		return nil, fmt.Errorf("link %s has no late writes to save: only an unpaired link watches for them, after `link switch`", l.Name)
	}
	if hasGoneBack(l) {
		return nil, goingBackError(l)
	}
	deadline := s.now().Add(lateWritesTimeout)
	grown, err := run.grownLogs(ctx, record, false)
	var notes []string
	for _, name := range record.Unsaved {
		if err == nil && !slices.ContainsFunc(grown, func(tail *sourceTail) bool { return tail.Topic == name }) {
			notes = append(notes, fmt.Sprintf("warning: %s had late writes: those not in %s are gone from the source, or excluded", name, name+lostSuffix))
		}
	}
	var saved []string
	listedAll := err == nil
	unfinished := map[string]bool{}
	var mu sync.Mutex // guards notes, saved, unfinished and err
	inParallel(grown, maxConcurrentTails, func(tail *sourceTail) {
		records, saveErr := run.saveTail(ctx, tail, deadline, r.DryRun)
		mu.Lock()
		defer mu.Unlock()
		if saveErr != nil {
			unfinished[tail.Topic] = true
		}
		if records > 0 {
			saved = append(saved, fmt.Sprintf("%d records of %s are saved in %s", records, tail, tail.Topic+lostSuffix))
		}
		if tail.expired > 0 {
			notes = append(notes, fmt.Sprintf("warning: the source has already deleted up to %d late records of %s", tail.expired, tail))
		}
		if !errors.Is(saveErr, errSaveAgain) || !errors.Is(err, errSaveAgain) {
			err = errors.Join(err, wrapError(tail.String(), saveErr))
		}
	})
	slices.Sort(saved)
	notes = append(notes, saved...)
	if !r.DryRun {
		isSaved := func(topic string) bool { return listedAll && !unfinished[topic] }
		err = errors.Join(err, run.updateProgress(ctx, func(next *progress) { next.Switch.markSaved(grown, isSaved) }))
	}
	if err != nil {
		return nil, errors.New(summary(append(lines(err), firstLines(notes)...)))
	}
	return commandResponse(r, append(firstLines(notes), "the source has no unsaved late writes")...), nil
}

func (r *switchRecord) markSaved(tails []*sourceTail, isSaved func(topic string) bool) {
	if r == nil { // the link was deleted and created again
		return
	}
	for _, tail := range tails {
		r.advance(tail)
	}
	r.Unsaved = slices.DeleteFunc(r.Unsaved, isSaved)
}

var errSaveAgain = errors.New("more records remain: run `link save` again")

// saveTail copies the late writes of a partition to TOPIC.lost, and returns their number. Afterwards tail.next is the
// offset at which the next call must continue.
func (s *source) saveTail(ctx context.Context, tail *sourceTail, deadline time.Time, dryRun bool) (records int, err error) {
	if s.now().After(deadline) {
		return 0, errSaveAgain
	}
	shape := s.mirrorOf(tail.topic, len(slices.Collect(s.Quorum.Image().Brokers())))
	rewriter := lostRewriter{topic: tail.topic.TopicID, from: kafkaproto.Offset(tail.boundary.First())}
	err = s.readTail(ctx, tail, func(late []byte) error {
		if s.now().After(deadline) {
			return errSaveAgain
		}
		batches, err := rewriter.rewrite(late)
		if err == nil && !dryRun {
			err = s.retry(ctx, settleTimeout, func() error {
				return s.sendLost(ctx, tail.topicPartition, len(shape.Epochs), shape.Replicas, batches)
			})
		}
		if err == nil {
			records = rewriter.records
		}
		return err
	})
	switch {
	case tail.blocked:
		err = errors.New("a transaction is open at the source: run `link save` again when it has ended. One that spanned a live switch " +
			"ends there only at its transaction.timeout.ms")
	case err != nil && !errors.Is(err, errSaveAgain): // the last batches may or may not have been appended
		tail.next = 0
	}
	return records, err
}
