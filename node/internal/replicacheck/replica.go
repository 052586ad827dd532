package replicacheck

// This file defines the requests that the checking broker sends to each replica, and serves them.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/replicacheck/compare"
	"github.com/streambus/streambus/partition"
)

// replicaRequest is the request of extension.VerifyReplica. Without an operation, the response has only the replica's
// offsets and directory.
type replicaRequest struct {
	Topic       kafkaproto.TopicID     `json:"topic"`
	Partition   kafkaproto.PartitionID `json:"partition"`
	LeaderEpoch kafkaproto.LeaderEpoch `json:"leaderEpoch"`

	Query *compare.Query `json:"query,omitempty"`
	// Finding replaces the health finding for the partition. Empty clears it.
	Finding *string `json:"finding,omitempty"`
	// RefetchFrom makes the replica leave the ISR and fetch its records again.
	RefetchFrom *kafkaproto.Offset `json:"refetchFrom,omitempty"`
}

// replicaResponse is sent as one line of JSON, followed by the fingerprints. Encoding those as JSON would double the cost of a check.
type replicaResponse struct {
	Dir           string            `json:"dir"`
	End           kafkaproto.Offset `json:"end"`
	HighWatermark kafkaproto.Offset `json:"highWatermark"`
	LastStable    kafkaproto.Offset `json:"lastStable"`
	Page          compare.Page      `json:"page"`
}

func (r *replicaResponse) encode() ([]byte, error) {
	line, err := json.Marshal(r)
	return slices.Concat(line, []byte{'\n'}, r.Page.Fingerprints), err
}

func (r *replicaResponse) decode(body []byte) error {
	line, fingerprints, _ := bytes.Cut(body, []byte{'\n'})
	r.Page.Fingerprints = fingerprints
	return json.Unmarshal(line, r)
}

// ServeReplica handles extension.VerifyReplica.
func (s *Service) ServeReplica(body []byte) ([]byte, error) {
	var req replicaRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, kafkaproto.ErrInvalidRequest.With("malformed %s request: %w", extension.VerifyReplica.Name, err)
	}
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	resp, err := s.serveReplica(s.ctx, req, *buffer)
	if err != nil {
		return nil, err
	}
	if req.Query != nil {
		*buffer = resp.Page.Fingerprints
	}
	return resp.encode()
}

func (s *Service) serveReplica(ctx context.Context, req replicaRequest, buffer []byte) (resp replicaResponse, err error) {
	id := kafkaproto.TopicPartition{Topic: req.Topic, Partition: req.Partition}
	switch {
	case req.Finding != nil:
		s.setFinding(id, *req.Finding)
		return resp, nil
	case req.RefetchFrom != nil:
		s.o.Logger.Warn("replica differs from the majority, fetching its records again", "topic", s.topicName(id), "partition", id.Partition,
			"offset", *req.RefetchFrom)
		ctx, cancel := context.WithTimeout(ctx, waitTimeout)
		defer cancel()
		return resp, s.o.Partitions.Refetch(ctx, id, req.LeaderEpoch, *req.RefetchFrom)
	}
	before, err := s.o.Partitions.Replica(id, req.LeaderEpoch)
	if err != nil {
		return resp, err
	}
	resp = replicaResponse{Dir: before.Dir, End: before.Log.Ends().Written, HighWatermark: before.HighWatermark, LastStable: before.LastStable}
	if req.Query == nil {
		return resp, nil
	}
	if resp.Page, err = scan(before.Log, *req.Query, buffer); err != nil {
		return resp, err
	}
	after, err := s.o.Partitions.Replica(id, req.LeaderEpoch)
	if err != nil {
		return resp, err
	}
	if after.Log != before.Log || min(before.HighWatermark, after.HighWatermark) < req.Query.To {
		return resp, kafkaproto.ErrReplicaNotAvailable.With("the replica was moved or truncated")
	}
	// This comes last, because cleanup.policy can change during the scan.
	compacted, err := s.wasCompacted(id, after)
	resp.Page.Compacted = resp.Page.Compacted || compacted
	return resp, err
}

func (s *Service) wasCompacted(id kafkaproto.TopicPartition, r partition.Replica) (bool, error) {
	if r.Compact || s.state.wasCompacted(id.Topic) {
		return true, nil
	}
	start := r.Log.Ends().Local // the policy may have changed under an older release, which kept no state
	cleaned, err := r.Log.CleanedEnd(start, start+1)
	return cleaned > start, err
}

const readBytes = 1 << 20

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// scan serves a query from the local part of a log.
func scan(l *log.Log, q compare.Query, fingerprints []byte) (compare.Page, error) {
	scanner := compare.NewScanner(q, fingerprints)
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	for from, more := max(q.From, l.Ends().Local), true; more && from < q.To; {
		c, err := readChunk(l, from, q, *buffer)
		if start := l.Ends().Local; err != nil && start > from {
			from = start // retention has overtaken the scan
			continue
		}
		if err == nil {
			more, err = c.addTo(scanner)
		}
		if err != nil {
			return compare.Page{}, err
		}
		*buffer = c.batches
		from = c.next
	}
	page := scanner.Page()
	page.Start = l.Ends().Local
	return page, nil
}

// chunk is the result of one read.
type chunk struct {
	batches []byte
	next    kafkaproto.Offset
	aborted map[kafkaproto.ProducerID][]log.AbortedTxn // each list is sorted by first offset
}

func readChunk(l *log.Log, from kafkaproto.Offset, q compare.Query, buffer []byte) (c chunk, err error) {
	request := log.ReadRequest{From: from, UpTo: q.To, MaxBytes: readBytes, MinOneBatch: true}
	read, err := l.Read(request)
	if err == nil && read.Bytes == 0 { // a batch may extend beyond q.To
		read.Release()
		request.UpTo = l.Ends().Written
		request.MaxBytes = 1
		read, err = l.Read(request)
	}
	if err == nil && q.Logical {
		// Compaction removes aborted batches first, and their index entry in a later pass, together with the marker. The index is
		// therefore read before the batches: if the entry is already gone, so are the batches, and no aborted batch looks committed.
		request.UpTo = read.Next
		read.Release()
		if c.aborted, err = abortedByProducer(l, from, request.UpTo); err == nil {
			read, err = l.Read(request)
		}
		if err == nil && read.Bytes == 0 && request.UpTo > from { // compaction has just removed these batches
			read.Release()
			return readChunk(l, from, q, buffer)
		}
	}
	if err != nil {
		return c, err
	}
	defer read.Release()
	c.next = read.Next
	read.Background()
	c.batches, err = read.Append(buffer[:0])
	return c, err
}

func abortedByProducer(l *log.Log, from, to kafkaproto.Offset) (map[kafkaproto.ProducerID][]log.AbortedTxn, error) {
	list, err := l.Aborted(from, to)
	aborted := map[kafkaproto.ProducerID][]log.AbortedTxn{}
	for _, txn := range list {
		aborted[txn.Producer] = append(aborted[txn.Producer], txn)
	}
	return aborted, err
}

// addTo adds the chunk's batches to scanner. It returns false if the page is complete, or the log has ended.
func (c *chunk) addTo(scanner *compare.Scanner) (more bool, err error) {
	for rest := c.batches; len(rest) > 0; {
		var b kafkaproto.Batch
		if b, rest, err = kafkaproto.NextBatch(rest); err != nil {
			return false, errors.Join(log.ErrCorrupt, err)
		}
		if more, err = scanner.Add(b, c.isAborted(b)); !more {
			break
		}
	}
	return more, err
}

// isAborted reports whether a batch belongs to an aborted transaction. It must be called in offset order.
func (c *chunk) isAborted(b kafkaproto.Batch) bool {
	if !b.IsTransactional() {
		return false
	}
	txns := c.aborted[b.ProducerID()]
	for len(txns) > 0 && txns[0].Last < b.BaseOffset() {
		txns = txns[1:]
		c.aborted[b.ProducerID()] = txns
	}
	return len(txns) > 0 && txns[0].First <= b.LastOffset()
}
