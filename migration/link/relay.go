package link

// After a switchover, the former primary relays some client requests to the new one. They take the path of forwarded requests, but the new
// primary may not have taken over yet, so they are retried.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// relayPeriod is how long requests are relayed after a switchover. Clients refresh their metadata every five
	// minutes by default, so within this period they move without seeing an error.
	relayPeriod = 6 * time.Minute
	// relayTimeout limits how long one request waits for the other cluster.
	relayTimeout = 5 * time.Second
	// maxIdleRelays limits the gateway clients that a node keeps for later requests.
	maxIdleRelays = 256
)

// relayedVersions have topic names, and every release with pairs supports them.
var relayedVersions = map[kmsg.Key]int16{kmsg.Produce: 11, kmsg.OffsetCommit: 9, kmsg.Heartbeat: 4, kmsg.LeaveGroup: 5}

var errNotTakenOver = errors.New("the other cluster has not taken over yet")

// Relay implements broker.Links.
func (s *Service) Relay(ctx context.Context, name string, req kmsg.Request) (kmsg.Response, error) {
	version, ok := relayedVersions[kmsg.Key(req.Key())]
	if !ok {
		return nil, fmt.Errorf("%s is not relayed", kmsg.NameForKey(req.Key()))
	}
	req.SetVersion(version)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), relayTimeout)
	defer cancel()
	_, r, err := s.find(ctx, name)
	if err != nil {
		return nil, err
	}
	if r.err != nil {
		return nil, r.err
	}
	client := s.upstream.takeRelay()
	defer func() { s.upstream.returnRelay(client, ctx.Err() == nil) }()
	if produce, ok := req.(*kmsg.ProduceRequest); ok {
		return r.relayProduce(ctx, client, produce)
	}
	var resp kmsg.Response
	err = r.whileStandby(ctx, func() (err error) {
		resp, err = relayOnce(ctx, client, req)
		if err == nil && isTakeoverPending(coordinatorError(resp)) {
			return errNotTakenOver
		}
		return err
	})
	return resp, err
}

// takeRelay returns a gateway client for one request at a time.
func (u *upstream) takeRelay() *gateway.Client {
	select {
	case idle := <-u.idleRelays:
		return idle
	default:
	}
	refresh := func() { u.Refresh(true) }
	return gateway.NewClient(gateway.Options{
		Clock: u.s.Env.Clock, NodeID: controller.NoLeader, Image: u.Routes, CatchUp: refresh, AwaitFencing: refresh,
		Refuse: relayErrorResponse, GetBuffer: bufferpool.Get, PutBuffer: bufferpool.Put,
		Dial:   func(broker int32, _ bool) (net.Conn, error) { return u.Dial(broker) },
		HangUp: func(error) {}, // only for acks=0
		Go:     func(f func()) { go f() },
	})
}

func (u *upstream) returnRelay(client *gateway.Client, idle bool) {
	if idle && !u.s.ended.Load() {
		select {
		case u.idleRelays <- client:
			return
		default:
		}
	}
	client.Close()
}

func (u *upstream) closeIdleRelays() {
	for {
		select {
		case client := <-u.idleRelays:
			client.Close()
		default:
			return
		}
	}
}

// relayOnce sends a request with the link's client id, for which the other cluster neither waits nor relays in turn.
func relayOnce(ctx context.Context, client *gateway.Client, req kmsg.Request) (kmsg.Response, error) {
	done := make(chan kmsg.Response, 1)
	header := kafkaproto.RequestHeader{ClientID: new(kafkaproto.LinkClient)}
	client.Forward(gateway.Request{Header: header, Body: req, Done: func(r gateway.Response) { done <- r.Body }})
	select {
	case resp := <-done:
		return resp, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// relayErrorResponse implements gateway.Options.Refuse.
func relayErrorResponse(req kmsg.Request, err error) kmsg.Response {
	code := kafkaproto.Code(err)
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		resp := kmsg.NewPtrProduceResponse()
		for _, t := range req.Topics {
			out := kmsg.ProduceResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for _, p := range t.Partitions {
				failed := kmsg.NewProduceResponseTopicPartition()
				failed.Partition, failed.ErrorCode = p.Partition, code
				out.Partitions = append(out.Partitions, failed)
			}
			resp.Topics = append(resp.Topics, out)
		}
		return resp
	case *kmsg.OffsetCommitRequest: // only coordinatorError reads it
		return &kmsg.OffsetCommitResponse{Topics: []kmsg.OffsetCommitResponseTopic{{Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: code}}}}}
	case *kmsg.LeaveGroupRequest:
		return &kmsg.LeaveGroupResponse{ErrorCode: code}
	}
	return &kmsg.HeartbeatResponse{ErrorCode: code}
}

// whileStandby calls try until it succeeds, ctx ends, or this cluster accepts writes again.
func (s *source) whileStandby(ctx context.Context, try func() error) (err error) {
	_ = s.retry(ctx, relayTimeout, func() error {
		err = try()
		if err == nil || s.following() == nil {
			return nil
		}
		s.upstream.Refresh(false)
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

// relayProduce retries the batches that the other cluster has certainly not written. A batch without a response may have been written, and
// only its producer knows whether a retry is safe. Both kinds end with NOT_LEADER_OR_FOLLOWER. After an error, no batch was written.
func (s *source) relayProduce(ctx context.Context, client *gateway.Client, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	resp := relayErrorResponse(req, kafkaproto.ErrNotLeaderOrFollower).(*kmsg.ProduceResponse)
	pending := map[topicPartition]bool{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			at := topicPartition{Topic: t.Topic, Partition: p.Partition}
			if pending[at] {
				return nil, fmt.Errorf("the request names %s twice", at)
			}
			pending[at] = true
		}
	}
	all := len(pending)
	results := map[topicPartition]kmsg.ProduceResponseTopicPartition{}
	err := s.whileStandby(ctx, func() error {
		result, err := relayOnce(ctx, client, pendingBatches(req, pending))
		if err != nil {
			clear(pending)
			return nil
		}
		for _, t := range result.(*kmsg.ProduceResponse).Topics {
			for _, p := range t.Partitions {
				if !isTakeoverPending(p.ErrorCode) {
					results[topicPartition{Topic: t.Topic, Partition: p.Partition}] = p
					delete(pending, topicPartition{Topic: t.Topic, Partition: p.Partition})
				}
			}
		}
		if len(pending) > 0 {
			return fmt.Errorf("%d batches: %w", len(pending), errNotTakenOver)
		}
		return nil
	})
	if err != nil && len(pending) == all {
		return nil, err
	}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			if result, ok := results[topicPartition{Topic: t.Topic, Partition: p.Partition}]; ok && result.ErrorCode != kafkaproto.ErrRequestTimedOut.Num {
				t.Partitions[i] = result
			}
		}
	}
	return resp, nil
}

func pendingBatches(req *kmsg.ProduceRequest, pending map[topicPartition]bool) *kmsg.ProduceRequest {
	out := &kmsg.ProduceRequest{Version: req.Version, Acks: -1, TimeoutMillis: int32(relayTimeout.Milliseconds())}
	for _, t := range req.Topics {
		batches := slices.DeleteFunc(slices.Clone(t.Partitions), func(p kmsg.ProduceRequestTopicPartition) bool {
			return !pending[topicPartition{Topic: t.Topic, Partition: p.Partition}]
		})
		if len(batches) > 0 {
			out.Topics = append(out.Topics, kmsg.ProduceRequestTopic{Topic: t.Topic, Partitions: batches})
		}
	}
	return out
}
