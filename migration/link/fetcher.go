package link

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// fetcher fetches from one broker of the source, as a consumer with an incremental fetch session (KIP-227). It uses
// read_uncommitted, so it receives every batch below the high watermark, including transaction markers.
type fetcher struct {
	*copier
	id     int32
	broker kmsg.Requestor
	wake   chan struct{}

	// copier.mu guards these.
	joining, leaving []*mirror
	sentAt           time.Time // send time of the last request whose response was applied
	responses        int64     // counts the changes of sentAt
	received         int64     // bytes of records in those responses
	confirmedSeq     int       // copier.confirmSeq before the request of sentAt

	// Owned by the goroutine in run, and keyed by the source's topic IDs. members are the partitions of the session.
	// changed and removed are the updates for the next incremental request.
	members, changed, removed map[kafkaproto.TopicPartition]*mirror
	startTrailing             map[kafkaproto.TopicPartition]*mirror // members whose log start offset may trail the source's
	session, sessionEpoch     int32
	seenSeq                   int // the last copier.confirmSeq that recompare has seen
}

// fetcherKey gives diskless mirrors fetchers of their own, so that other mirrors never wait for the object store.
type fetcherKey struct {
	broker   int32
	diskless bool
}

// The max bytes of a fetch, in total and per partition, and its max wait time.
const (
	fetchBytes     = 16 << 20
	partitionBytes = 4 << 20
	fetchWait      = 250 * time.Millisecond
)

// maxConcurrentPartitions is the number of logs that a fetcher changes concurrently, so that they share disk writes and
// fsyncs.
const maxConcurrentPartitions = 64

func newFetcher(c *copier, id int32) *fetcher {
	type set = map[kafkaproto.TopicPartition]*mirror
	return &fetcher{
		copier: c, id: id, broker: c.client.Broker(int(id)), wake: make(chan struct{}, 1),
		members: set{}, changed: set{}, removed: set{}, startTrailing: set{},
	}
}

func (m *mirror) key() kafkaproto.TopicPartition {
	return kafkaproto.TopicPartition{Topic: m.sourceID, Partition: kafkaproto.PartitionID(m.Partition)}
}

func (f *fetcher) run(ctx context.Context) {
	for ctx.Err() == nil {
		f.recompare()
		if f.updateMembers(); len(f.members) == 0 {
			f.sessionEpoch = 0
			f.node().Wait(ctx, time.Hour, f.wake)
			continue
		}
		if err := f.fetch(ctx); err != nil {
			f.sessionEpoch = 0
			for _, m := range f.members {
				f.releaseMirror(m, fmt.Errorf("broker %d of the source: %w", f.id, err))
			}
		}
	}
}

// recompare handles a switchover's request to confirm that the mirrors still match the source. A comparison holds for
// as long as its fetch session, so the session's next response confirms it. A mirror is released and compared again if
// there is no session, or if its log start offset is above the source's.
func (f *fetcher) recompare() {
	f.mu.Lock()
	seq := f.confirmSeq
	f.mu.Unlock()
	if seq == f.seenSeq {
		return
	}
	f.seenSeq = seq
	for _, m := range f.members {
		if !m.overlap.pending && (f.sessionEpoch == 0 || m.startsLate()) {
			f.releaseMirror(m, errComparing)
		}
	}
}

func (f *fetcher) updateMembers() {
	if len(f.removed) > 0 && len(f.members) > 0 {
		return // the source must forget a partition before it rejoins, or it may omit it from the response as unchanged
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.joining {
		f.members[m.key()], f.changed[m.key()] = m, m
		delete(f.removed, m.key())
		delete(f.startTrailing, m.key())
	}
	for _, m := range f.leaving {
		f.remove(m)
	}
	f.joining, f.leaving = nil, nil
}

func (f *fetcher) remove(m *mirror) {
	if key := m.key(); f.members[key] == m {
		delete(f.members, key)
		delete(f.changed, key)
		delete(f.startTrailing, key)
		f.removed[key] = m
	}
}

func (f *fetcher) releaseMirror(m *mirror, err error) {
	f.remove(m)
	f.retryLater(m, err)
}

func (f *fetcher) request() *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis = int32(fetchWait.Milliseconds())
	req.MinBytes = 1
	req.MaxBytes = f.maxFetchBytes()
	if enforcesDelays(f.Quorum.Image()) {
		req.UnknownTags = copying.Undelayed()
	}
	if req.SessionID, req.SessionEpoch = f.session, f.sessionEpoch; f.sessionEpoch == 0 {
		maps.Copy(f.changed, f.members)
		clear(f.removed)
	}
	index := map[kafkaproto.TopicID]int{}
	for _, m := range f.changed {
		i, ok := index[m.sourceID]
		if !ok {
			i, index[m.sourceID] = len(req.Topics), len(req.Topics)
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: m.sourceID})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch, p.PartitionMaxBytes = m.Partition, m.sourceEpoch, partitionBytes
		p.FetchOffset, p.LastFetchedEpoch = int64(m.fetchOffset()), int32(m.lastEpoch)
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, p)
	}
	for _, m := range f.removed {
		req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{TopicID: m.sourceID, Partitions: []int32{m.Partition}})
	}
	clear(f.changed)
	clear(f.removed)
	return req
}

// partitionResponse is the part of a fetch response for one mirror, and the result of applying it.
type partitionResponse struct {
	*kmsg.FetchResponseTopicPartition
	m   *mirror
	err error
}

// fetch runs one fetch cycle: it sends a request, and returns when the response has been written to the logs.
func (f *fetcher) fetch(ctx context.Context) error {
	sentAt := f.now()
	resp, err := f.request().RequestWith(ctx, f.broker)
	switch {
	case err != nil:
		return err
	case resp.ErrorCode != 0:
		return kafkaproto.ErrorForCode(resp.ErrorCode)
	case resp.Version < firstFetchVersion:
		return kafkaproto.ErrUnsupportedVersion
	}
	if f.session, f.sessionEpoch = resp.SessionID, max(f.sessionEpoch+1, 1); resp.SessionID == 0 {
		f.sessionEpoch = 0 // the source's session cache is full
	}
	parts, bytes := f.partitionsIn(resp)
	concurrency := maxConcurrentPartitions
	if len(parts) > 0 && parts[0].m.P.Diskless() {
		concurrency = len(parts) // all wait for the same uploads
	}
	inParallel(parts, concurrency, func(part *partitionResponse) { part.err = f.applyResponse(ctx, part, sentAt) })
	for _, part := range parts {
		if part.err != nil {
			f.releaseMirror(part.m, part.err)
		} else {
			f.changed[part.m.key()], f.startTrailing[part.m.key()] = part.m, part.m
		}
	}
	f.followStarts()
	if resp.ThrottleMillis == 0 { // a throttled response is empty, so it does not show that the mirrors are caught up
		f.mu.Lock()
		f.sentAt = sentAt
		f.responses++
		f.received += int64(bytes)
		f.confirmedSeq = f.seenSeq
		f.mu.Unlock()
	} else {
		f.traffic.NoteQuota(sentAt)
	}
	if pause := f.throttle(bytes, sentAt); pause > 0 {
		env.Sleep(ctx, f.Env.Clock, pause)
	}
	return nil
}

// partitionsIn returns at most one response for each member, and the total size of their records.
func (f *fetcher) partitionsIn(resp *kmsg.FetchResponse) (parts []*partitionResponse, bytes int) {
	seen := map[*mirror]bool{}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if m := f.members[kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p.Partition)}]; m != nil && !seen[m] {
				parts, bytes, seen[m] = append(parts, &partitionResponse{FetchResponseTopicPartition: p, m: m}), bytes+len(p.RecordBatches), true
			}
		}
	}
	return parts, bytes
}
