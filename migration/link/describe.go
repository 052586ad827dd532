package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/partition"
)

// report is the status of a link, from one broker or merged from all brokers.
type report struct {
	Partitions        []partitionReport `json:"partitions"`
	Problems          []string          `json:"problems,omitempty"`
	Events            []string          `json:"events,omitempty"`
	Groups            *groupReport      `json:"groups,omitempty"` // see request.Groups
	LateWrites        bool              `json:"late_writes,omitempty"`
	Throttled         bool              `json:"throttled,omitempty"`       // the source has throttled a request within the last minute
	Offsets           *offsetComparison `json:"offsets,omitempty"`         // see request.CompareOffsets
	HidesTopics       bool              `json:"hides_topics,omitempty"`    // see wire.LinkLag.HidesInternalTopics
	AccessCommands    []string          `json:"access_commands,omitempty"` // see wire.LinkLag
	ConflictingGroups []string          `json:"conflicting_groups,omitempty"`
	unreachable       error             // errors of the brokers that did not respond
}

type partitionReport struct {
	wire.LinkPartition
	Next       int64                      `json:"next"` // log end offset; -1 if no leader has reported it
	LastEpoch  int32                      `json:"last_epoch"`
	LogStart   *int64                     `json:"log_start,omitempty"` // nil from earlier releases
	Open       []copying.OpenTransaction  `json:"open,omitempty"`
	OpenEpochs []kafkaproto.ProducerEpoch `json:"open_epochs,omitempty"` // of Open; none from release 0.7.0
	Missing    string                     `json:"missing,omitempty"`     // see describeMissing
	// Unconfirmed is set if the source has not responded to a fetch since the last request.Confirm.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Idle is how long the source's high watermark has been unchanged. Unless Grew is set, the leader has seen no change,
	// so it may be longer.
	Idle      time.Duration `json:"idle,omitempty"`
	Grew      bool          `json:"grew,omitempty"`
	FirstCopy bool          `json:"first_copy,omitempty"` // see firstCopy
	// Saved is set for an orphan whose records are all in TOPIC.lost.
	Saved bool `json:"saved,omitempty"`

	// These describe a partition that is copied to the former source. Copied is set if the stored mark is at the log end offset.
	Copied   bool `json:"copied,omitempty"`
	CaughtUp bool `json:"caught_up,omitempty"` // see copyback.CaughtUpLag
	Expiring bool `json:"expiring,omitempty"`  // see wire.LinkLag.Expiring
}

func (p *partitionReport) topicPartition() topicPartition {
	return topicPartition{Topic: p.Topic, Partition: p.Partition}
}

func (r *report) byPartition() map[topicPartition]*partitionReport {
	all := make(map[topicPartition]*partitionReport, len(r.Partitions))
	for i := range r.Partitions {
		all[r.Partitions[i].topicPartition()] = &r.Partitions[i]
	}
	return all
}

func (r *report) lag() (lag wire.LinkLag) {
	for i := range r.Partitions {
		lag.Add(&r.Partitions[i].LinkPartition)
		if r.Partitions[i].Expiring {
			lag.Expiring++
		}
	}
	lag.FirstCopy = lag.SecondsBehind > health.MaxLinkLag.Seconds() &&
		r.all(func(p *partitionReport) bool { return p.FirstCopy || p.SecondsBehind <= health.MaxLinkLag.Seconds() })
	lag.AccessCommands = r.AccessCommands
	lag.ConflictingGroups = r.ConflictingGroups
	lag.LateWrites = r.LateWrites
	lag.HidesInternalTopics = r.HidesTopics
	return lag
}

func (r *report) all(condition func(*partitionReport) bool) bool {
	for i := range r.Partitions {
		if !condition(&r.Partitions[i]) {
			return false
		}
	}
	return true
}

// stoppedNotes lists the partitions that need an operator, with the reasons.
func (r *report) stoppedNotes() (notes []string) {
	for _, p := range r.Partitions {
		if p.State == wire.LinkStopped {
			notes = append(notes, fmt.Sprintf("mirror %s is stopped: %s", p.topicPartition(), p.Error))
		}
	}
	return firstLines(notes)
}

// incompleteNotes lists the partitions that lack records below their log start offsets.
func (r *report) incompleteNotes() (notes []string) {
	for _, p := range r.Partitions {
		if p.Missing != "" {
			notes = append(notes, fmt.Sprintf("mirror %s is incomplete: %s: delete them there too, or %s", p.topicPartition(), p.Missing, copyAgain(p.Topic)))
		}
	}
	return firstLines(notes)
}

// reportedTopics returns the topics that a report covers, which are the link's mirrors. During a promotion they have
// already become ordinary topics, so it returns all topics.
func reportedTopics(image *controller.Image, link string) []*controller.Topic {
	if l := image.Link(link); l != nil && l.State == controller.LinkPromoting {
		return slices.Collect(image.Topics())
	}
	return mirrorsOf(image, link)
}

func unknownPartition(at topicPartition, why string) partitionReport {
	return partitionReport{Next: -1, LinkPartition: wire.LinkPartition{
		Topic: at.Topic, Partition: at.Partition, End: -1, SourceEnd: -1, SecondsBehind: -1, State: wire.LinkWaiting, Error: why,
	}}
}

// report serves opReport, which gather sends to each broker.
func (s *Service) report(ctx context.Context, r *request) (any, error) {
	l, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	if r.Groups {
		return report{Groups: run.localGroupLags(ctx, r.Ends)}, nil
	}
	if r.CompareOffsets {
		compared, err := run.compareOffsets(ctx)
		return report{Offsets: compared}, err
	}
	if r.Confirm {
		run.copier.mu.Lock()
		run.copier.confirmSeq++
		run.copier.mu.Unlock()
	}
	return run.localReport(l), nil
}

// localReport returns the status of the partitions that this node leads. While the link is holding, it waits for
// appends in progress, so that the end offsets are final.
func (r *runningLink) localReport(l *controller.Link) report {
	out, endsOf := report{Problems: r.problems.all()}, partition.Mirror.Ends
	out.LateWrites = len(out.Problems) > 0 && r.lateWrites.Load() // a broker that no longer watches has no problems
	out.HidesTopics = r.hidesCoordinators.Load()
	out.Throttled = r.traffic.ExceedsQuota(r.now())
	if l.State == controller.LinkHolding {
		endsOf = partition.Mirror.FinalEnds
	}
	r.node().ForEachLed(reportedTopics(r.Quorum.Image(), l.Name), func(_ *controller.Topic, at topicPartition, m partition.Mirror) {
		ends, err := endsOf(m)
		if err != nil {
			return
		}
		p := unknownPartition(at, "the link is "+string(l.State))
		p.End, p.Next, p.LastEpoch = int64(ends.High), int64(ends.Next), int32(ends.LastEpoch)
		p.LogStart = new(int64(ends.Start))
		for _, open := range m.OpenTransactions() {
			p.Open = append(p.Open, copying.OpenTransaction{Producer: int64(open.ID), First: int64(open.TxnStart)})
			p.OpenEpochs = append(p.OpenEpochs, open.Epoch)
		}
		r.copier.addProgress(m, &p)
		out.Partitions = append(out.Partitions, p)
	})
	out.Problems = append(out.Problems, out.incompleteNotes()...)
	r.addBackReport(&out)
	r.firstCopy.mark(r.now(), out.Partitions)
	if e, ok := errors.AsType[*accessError](r.problems.err()); ok {
		out.AccessCommands = e.commands
	}
	if e, ok := errors.AsType[*conflictError](r.problems.err()); ok {
		out.ConflictingGroups = slices.Sorted(slices.Values(e.groups))
	}
	r.copier.mu.Lock()
	defer r.copier.mu.Unlock()
	out.Events = slices.Clone(r.copier.events)
	return out
}

func (c *copier) addProgress(led partition.Mirror, p *partitionReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.mirrors[led.P.ID()]
	if m == nil || m.Mirror != led {
		return
	}
	p.SourceEnd = int64(m.sourceEnd)
	if m.acknowledgedEnd > 0 {
		p.SourceEnd = int64(max(m.sourceEnd, m.acknowledgedEnd))
	}
	p.RecordsBehind = max(0, p.SourceEnd-p.End)
	if at := m.completeTime(); !at.IsZero() {
		p.SecondsBehind = float64(c.now().Sub(at).Milliseconds()+1) / 1000
	}
	if !m.idleSince.IsZero() {
		p.Idle = c.now().Sub(m.idleSince)
	}
	p.Grew = m.grew
	p.Saved = errors.Is(m.err, errOrphanSaved)
	p.Missing = m.missing
	p.Unconfirmed = m.fetcher == nil || m.fetcher.confirmedSeq != c.confirmSeq
	if m.err == nil {
		p.State, p.Error = wire.LinkCopying, ""
	} else if p.Error = summary(lines(m.err)); copying.IsStopped(m.err) {
		p.State = wire.LinkStopped
	}
}

// unfencedBrokers returns the brokers that may currently lead partitions.
func unfencedBrokers(image *controller.Image) (ids []int32) {
	for b := range image.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// gather merges the reports of all unfenced brokers. The result lists every partition once, in order, including those
// that no leader has reported.
func (s *source) gather(ctx context.Context) *report {
	image, all := s.Quorum.Image(), &report{}
	var mu sync.Mutex
	inParallel(unfencedBrokers(image), maxConcurrentPartitions, func(id int32) {
		r, err := callNode[report](ctx, s, id, opReport, request{})
		mu.Lock()
		defer mu.Unlock()
		all.Partitions, all.unreachable = append(all.Partitions, r.Partitions...), errors.Join(all.unreachable, err)
		all.Problems, all.Events = append(all.Problems, r.Problems...), append(all.Events, r.Events...)
		all.LateWrites = all.LateWrites || r.LateWrites
		all.HidesTopics = all.HidesTopics || r.HidesTopics
		all.Throttled = all.Throttled || r.Throttled
		all.AccessCommands = append(all.AccessCommands, r.AccessCommands...)
		all.ConflictingGroups = append(all.ConflictingGroups, r.ConflictingGroups...)
	})
	reports := all.byPartition()
	all.Partitions = nil
	topics := reportedTopics(image, s.opened.Name)
	if copiesBack(image) {
		topics = copyback.Topics(image)
	}
	for _, t := range topics {
		for _, part := range t.Partitions {
			at := topicPartition{Topic: t.Name, Partition: int32(part.ID)}
			p := reports[at]
			if p == nil {
				p = new(unknownPartition(at, fmt.Sprintf("its leader in cluster %s (%d) does not serve it", image.ClusterID(), part.Leader)))
			}
			all.Partitions = append(all.Partitions, *p)
		}
	}
	return all
}

func (s *Service) describe(ctx context.Context, r *request) (any, error) {
	names := []string{r.Name}
	if r.Name == "" {
		names = nil
		for _, l := range s.Quorum.Image().Links() {
			names = append(names, l.Name)
		}
	}
	if len(names) == 0 {
		return commandResponse(r, "this cluster has no link"), nil
	}
	resp := &wire.LinkResponse{}
	for _, name := range names {
		l, run, err := s.find(ctx, name)
		if err != nil {
			return nil, err
		}
		resp.Links = append(resp.Links, run.status(ctx, l, r.Partitions))
	}
	return resp, nil
}

func (s *source) status(ctx context.Context, l *controller.Link, everyPartition bool) wire.LinkStatus {
	all := s.gather(ctx)
	sorted := func(lines []string) []string {
		return append([]string{}, slices.Compact(slices.Sorted(slices.Values(lines)))...)
	}
	out := wire.LinkStatus{
		Name: l.Name, State: string(l.State), Mode: modeOf(l), Epoch: l.Epoch, Peer: l.Peer, Settings: s.LinkSettings, LinkLag: all.lag(),
		Details: []wire.LinkPartition{}, Problems: sorted(append(all.Problems, lines(all.unreachable)...)), Events: sorted(all.Events),
	}
	if l.State == controller.LinkFollowing {
		out.Notes = s.statusNotes(ctx, all)
	}
	if MayReturn(l) && !isGoingBack(l) {
		out.Notes = s.backNotes(all)
	}
	out.Return = phaseOf(l, s.Quorum.Image())
	if out.Return == wire.ReturnComplete { // only the alert needs this as a problem
		out.Notes = lines(goingBackError(l))
		out.Problems = sorted(lines(all.unreachable))
	}
	if l.Standby && l.State == controller.LinkFollowing {
		out.Switch = s.remaining(ctx, l, all)
	}
	for _, p := range all.Partitions {
		if everyPartition || p.State != wire.LinkCopying && len(out.Details) < maxLines {
			out.Details = append(out.Details, p.LinkPartition)
		}
	}
	return out
}

// statusNotes returns what an operator should know about a following link, although nothing is wrong with it.
func (s *source) statusNotes(ctx context.Context, all *report) []string {
	f := &findings{}
	if all.Throttled {
		f.note("the source has throttled the link's fetches within the last minute")
	}
	if lag := all.lag(); lag.Stalled < lag.Partitions || lag.Partitions == 0 { // otherwise the source may be down
		s.noteQuotas(ctx, f)
	}
	if s.Forwarding {
		s.noteLostTopics(f)
	}
	return f.notes
}

// backNotes is statusNotes for a link over which the cluster may return.
func (s *source) backNotes(all *report) []string {
	if !copiesBack(s.Quorum.Image()) {
		return []string{fmt.Sprintf("the source does not receive this cluster's records: `streambus link back %s --copy` keeps it up to date", s.opened.Name)}
	}
	notes := []string{"the source receives this cluster's records and offsets: the lag is that of the source"}
	if all.Throttled {
		notes = append(notes, "the source has throttled the link's requests within the last minute")
	}
	return notes
}

// Figures reports the metrics of each link, by calling emit with the lag of the partitions that this node leads, the
// bytes that it has fetched or sent back, and the number of problems that it has found.
func (s *Service) Figures(emit func(link string, lag wire.LinkLag, bytes int64, problems int)) {
	for _, l := range s.Quorum.Image().Links() {
		if r := s.runningFor(l); r != nil {
			own := r.localReport(l)
			emit(l.Name, own.lag(), r.traffic.Bytes(), len(own.Problems))
		}
	}
}
