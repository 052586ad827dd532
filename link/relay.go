package link

// After a switchover, the former primary relays some client requests to the new one. broker/internal/standby selects
// them.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	// relayPeriod is how long requests are relayed after a switchover. Clients refresh their metadata every five
	// minutes by default, so within this period they move without seeing an error.
	relayPeriod = 6 * time.Minute
	// relayTimeout limits how long one request waits for the other cluster.
	relayTimeout = 5 * time.Second
	// maxLeadersAge is how long the other cluster's partition leaders are cached, as long as they accept records.
	maxLeadersAge = time.Minute
)

var errNotTakenOver = errors.New("the other cluster has not taken over yet")

// Relay implements broker.Links.
func (s *Service) Relay(ctx context.Context, name string, req kmsg.Request) (kmsg.Response, error) {
	// Cancelling a request would close the connection that others share, so the request continues if its client
	// disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), relayTimeout)
	defer cancel()
	_, r, err := s.find(ctx, name)
	if err != nil {
		return nil, err
	}
	if r.err != nil {
		return nil, r.err
	}
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		return r.relayProduce(ctx, produce)
	}
	var resp kmsg.Response
	err = r.whileStandby(ctx, func() (err error) {
		if resp, err = r.Request(ctx, req); err == nil && isTakeoverPending(coordinatorError(resp)) {
			return errNotTakenOver
		}
		return err
	})
	return resp, err
}

// whileStandby calls try until it succeeds, ctx ends, or this cluster accepts writes again.
func (s *source) whileStandby(ctx context.Context, try func() error) (err error) {
	_ = s.retry(ctx, relayTimeout, func() error {
		if err = try(); s.following() == nil {
			return nil
		}
		return err
	})
	return err
}

// isTakeoverPending reports whether an error code may come from a cluster that is about to take over.
func isTakeoverPending(code int16) bool {
	switch kafkaproto.ErrorForCode(code) {
	case kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrPolicyViolation, kafkaproto.ErrNotCoordinator, kafkaproto.ErrCoordinatorNotAvailable,
		kafkaproto.ErrCoordinatorLoadInProgress:
		return true
	}
	return false
}

// coordinatorError returns the error code with which a coordinator has rejected a whole request, or 0.
func coordinatorError(resp kmsg.Response) int16 {
	switch resp := resp.(type) {
	case *kmsg.HeartbeatResponse:
		return resp.ErrorCode
	case *kmsg.LeaveGroupResponse:
		return resp.ErrorCode
	case *kmsg.OffsetCommitResponse:
		if len(resp.Topics) > 0 && len(resp.Topics[0].Partitions) > 0 {
			return resp.Topics[0].Partitions[0].ErrorCode
		}
	}
	return 0
}

// relayProduce sends each batch to its leader in the other cluster. A batch for which no leader has responded gets
// NOT_LEADER_OR_FOLLOWER. If relayProduce returns an error, no batch was written.
func (s *source) relayProduce(ctx context.Context, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.Topics))
	var pending []relayedBatch
	for i := range req.Topics {
		t := &req.Topics[i]
		resp.Topics[i].Partitions = make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			resp := &resp.Topics[i].Partitions[j]
			resp.ErrorCode = kafkaproto.ErrNotLeaderOrFollower.Num
			pending = append(pending, relayedBatch{t, t.Partitions[j], resp})
		}
	}
	all, age := len(pending), maxLeadersAge
	err := s.whileStandby(ctx, func() (err error) {
		pending, err = s.sendToLeaders(ctx, pending, age)
		age = time.Nanosecond
		return err
	})
	if err != nil && len(pending) == all {
		return nil, err
	}
	return resp, nil
}

// relayedBatch is a batch that is being relayed, with its slot in the response.
type relayedBatch struct {
	topic *kmsg.ProduceRequestTopic
	batch kmsg.ProduceRequestTopicPartition
	resp  *kmsg.ProduceResponseTopicPartition
}

// sendToLeaders sends batches to their leaders according to metadata that is at most age old. It returns the batches
// that are safe to retry.
func (s *source) sendToLeaders(ctx context.Context, batches []relayedBatch, age time.Duration) (retriable []relayedBatch, _ error) {
	leaders, err := s.leadersOf(ctx, batches, age)
	if err != nil {
		return batches, err
	}
	byLeader := map[int32][]relayedBatch{}
	for _, b := range batches {
		if id, ok := leaders[topicPartition{b.topic.Topic, b.batch.Partition}]; ok && id >= 0 {
			byLeader[id] = append(byLeader[id], b)
		} else {
			retriable = append(retriable, b)
		}
	}
	var mu sync.Mutex
	var sending sync.WaitGroup
	for id, chunk := range byLeader {
		sending.Go(func() {
			rejected := s.produceAt(ctx, id, chunk)
			mu.Lock()
			defer mu.Unlock()
			retriable = append(retriable, rejected...)
		})
	}
	if sending.Wait(); len(retriable) > 0 {
		return retriable, fmt.Errorf("%d batches: %w", len(retriable), errNotTakenOver)
	}
	return nil, nil
}

func (s *source) leadersOf(ctx context.Context, batches []relayedBatch, age time.Duration) (map[topicPartition]int32, error) {
	req := kmsg.NewPtrMetadataRequest()
	for i, b := range batches {
		if i == 0 || b.topic != batches[i-1].topic {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &b.topic.Topic})
		}
	}
	resp, err := s.client.RequestCachedMetadata(ctx, req, age)
	if err != nil {
		return nil, err
	}
	leaders := map[topicPartition]int32{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			leaders[topicPartition{textOf(t.Topic), p.Partition}] = p.Leader
		}
	}
	return leaders, nil
}

// produceAt sends batches to one broker and stores its responses. It returns the batches that the broker has rejected
// with a retriable error. If there is no response it returns none, because the batches may have been written, and only
// the producer knows whether a retry is safe.
func (s *source) produceAt(ctx context.Context, broker int32, batches []relayedBatch) (rejected []relayedBatch) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(relayTimeout.Milliseconds())
	for _, b := range batches {
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: b.topic.Topic, TopicID: b.topic.TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{b.batch}})
	}
	resp, err := req.RequestWith(ctx, s.client.Broker(int(broker)))
	if err != nil || len(resp.Topics) != len(batches) {
		return nil
	}
	for i, t := range resp.Topics {
		if len(t.Partitions) != 1 || isTakeoverPending(t.Partitions[0].ErrorCode) {
			rejected = append(rejected, batches[i])
		} else {
			*batches[i].resp = t.Partitions[0]
		}
	}
	return rejected
}
