package link

// After a switch the cluster that handed over relays some client requests to the active one. broker/internal/standby decides which.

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
	// relayFor is how long after a switch requests are relayed. Clients ask for metadata by themselves after five minutes, and so move without an error.
	relayFor = 6 * time.Minute
	// relayTimeout limits how long one request waits for the other cluster.
	relayTimeout = 5 * time.Second
	// leadersAge is how long the other cluster's leaders are believed while they take records.
	leadersAge = time.Minute
)

var errNotTakenOver = errors.New("the other cluster has not taken over yet")

// Relay implements broker.Links.
func (s *Service) Relay(ctx context.Context, name string, req kmsg.Request) (kmsg.Response, error) {
	// A request that is cancelled closes the connection that others share, so it continues when its client hangs up.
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
		if resp, err = r.Request(ctx, req); err == nil && notYet(coordinatorError(resp)) {
			return errNotTakenOver
		}
		return err
	})
	return resp, err
}

// whileStandby calls try until it succeeds, ctx ends, or the writes have come back to this cluster.
func (s *source) whileStandby(ctx context.Context, try func() error) (err error) {
	_ = s.retry(ctx, relayTimeout, func() error {
		if err = try(); s.following() == nil {
			return nil
		}
		return err
	})
	return err
}

// notYet reports whether an error may be that of a cluster which is about to take over.
func notYet(code int16) bool {
	switch kafkaproto.ErrorForCode(code) {
	case kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrPolicyViolation, kafkaproto.ErrNotCoordinator, kafkaproto.ErrCoordinatorNotAvailable,
		kafkaproto.ErrCoordinatorLoadInProgress:
		return true
	}
	return false
}

// coordinatorError is the error that a coordinator has for a whole request, if it has one.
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

// relayProduce gives each batch to its leader. One that no leader has answered for has NOT_LEADER_OR_FOLLOWER. After an error none was written.
func (s *source) relayProduce(ctx context.Context, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.Topics))
	var open []relayed
	for i := range req.Topics {
		t := &req.Topics[i]
		resp.Topics[i].Partitions = make([]kmsg.ProduceResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			answer := &resp.Topics[i].Partitions[j]
			answer.ErrorCode = kafkaproto.ErrNotLeaderOrFollower.Num
			open = append(open, relayed{t, t.Partitions[j], answer})
		}
	}
	all, age := len(open), leadersAge
	err := s.whileStandby(ctx, func() (err error) {
		open, err = s.offer(ctx, open, age)
		age = time.Nanosecond
		return err
	})
	if err != nil && len(open) == all {
		return nil, err
	}
	return resp, nil
}

// relayed is a batch on its way, and the place of its response.
type relayed struct {
	topic  *kmsg.ProduceRequestTopic
	batch  kmsg.ProduceRequestTopicPartition
	answer *kmsg.ProduceResponseTopicPartition
}

// offer sends batches to those who led at most that long ago, and returns the ones that may be sent again.
func (s *source) offer(ctx context.Context, batches []relayed, age time.Duration) (again []relayed, _ error) {
	leaders, err := s.leadersOf(ctx, batches, age)
	if err != nil {
		return batches, err
	}
	byLeader := map[int32][]relayed{}
	for _, b := range batches {
		if id, ok := leaders[place{b.topic.Topic, b.batch.Partition}]; ok && id >= 0 {
			byLeader[id] = append(byLeader[id], b)
		} else {
			again = append(again, b)
		}
	}
	var mu sync.Mutex
	var sending sync.WaitGroup
	for id, some := range byLeader {
		sending.Go(func() {
			refused := s.produceAt(ctx, id, some)
			mu.Lock()
			defer mu.Unlock()
			again = append(again, refused...)
		})
	}
	if sending.Wait(); len(again) > 0 {
		return again, fmt.Errorf("%d batches: %w", len(again), errNotTakenOver)
	}
	return nil, nil
}

func (s *source) leadersOf(ctx context.Context, batches []relayed, age time.Duration) (map[place]int32, error) {
	ask := kmsg.NewPtrMetadataRequest()
	for i, b := range batches {
		if i == 0 || b.topic != batches[i-1].topic {
			ask.Topics = append(ask.Topics, kmsg.MetadataRequestTopic{Topic: &b.topic.Topic})
		}
	}
	told, err := await[*kmsg.MetadataResponse](ctx, func(done func(any, error)) {
		go func() { done(s.client.RequestCachedMetadata(ctx, ask, age)) }()
	})
	if err != nil {
		return nil, err
	}
	leaders := map[place]int32{}
	for _, t := range told.Topics {
		for _, p := range t.Partitions {
			leaders[place{textOf(t.Topic), p.Partition}] = p.Leader
		}
	}
	return leaders, nil
}

// produceAt notes the responses of one broker, and returns the batches that it has rejected for now. Without a response none is sent again: it may have
// been written, and only the producer knows whether it can be repeated.
func (s *source) produceAt(ctx context.Context, broker int32, batches []relayed) (refused []relayed) {
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(relayTimeout.Milliseconds())
	for _, b := range batches {
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: b.topic.Topic, TopicID: b.topic.TopicID, Partitions: []kmsg.ProduceRequestTopicPartition{b.batch}})
	}
	resp, err := req.RequestWith(ctx, bounded{s.client.Broker(int(broker))})
	if err != nil || len(resp.Topics) != len(batches) {
		return nil
	}
	for i, t := range resp.Topics {
		if len(t.Partitions) != 1 || notYet(t.Partitions[0].ErrorCode) {
			refused = append(refused, batches[i])
		} else {
			*batches[i].answer = t.Partitions[0]
		}
	}
	return refused
}
