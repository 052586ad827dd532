package replicacheck

// This file drives the check and repair of one partition, for both the command and the background run.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node/internal/replicacheck/compare"
	"github.com/streambus/streambus/partition/interbroker"
)

const (
	// waitTimeout bounds each wait for a replica that makes no progress.
	waitTimeout = 15 * time.Second
	// maxAttempts bounds how often a comparison starts over, for example after a leader change.
	maxAttempts  = 6
	firstBackoff = 50 * time.Millisecond
)

// check is one check of a partition.
type check struct {
	s              *Service
	ctx            context.Context
	id             kafkaproto.TopicPartition
	bytesPerSecond int64       // for each replica; 0: unlimited
	meter          *jobs.Meter // nil for a command

	// The state of the current attempt.
	partition *controller.Partition
	brokers   []int32
	dirs      map[int32]string
	bytes     int64
}

// replicaError is the failure of one replica.
type replicaError struct {
	broker int32
	err    error
}

func (e *replicaError) Error() string { return fmt.Sprintf("broker %d: %v", e.broker, e.err) }
func (e *replicaError) Unwrap() error { return e.err }

var errDeleted = errors.New("the topic was deleted")

// run checks the partition and, if the request includes a repair, repairs one replica after another. Each repair is
// based on a new comparison.
func (c *check) run(req consistency.Request) consistency.Result {
	var repaired []int32
	var removed []consistency.Difference
	for {
		result, outcome := c.verify()
		result.Repaired = repaired
		if result.Status == consistency.Consistent && len(repaired) > 0 {
			result.Status = consistency.Repaired
			result.Differences = removed
		}
		if result.Status != consistency.Different || !req.Repair {
			return result
		}
		if removed == nil {
			removed = result.Differences
		}
		p := c.partition
		repair, err := compare.Judge(outcome, compare.Assignment{
			Replicas: len(p.Replicas), Leader: p.Leader, Reassigning: len(p.Adding)+len(p.Removing) > 0,
		}, req.DiscardExtra)
		if err == nil && slices.Contains(repaired, repair.Broker) {
			err = fmt.Errorf("broker %d still differs after it fetched its records again", repair.Broker)
		}
		if err == nil {
			err = c.repair(repair)
		}
		if err != nil {
			result.Problems = append(result.Problems, "not repaired: "+err.Error())
			return result
		}
		repaired = append(repaired, repair.Broker)
	}
}

// verify compares the replicas, and updates the health finding unless the result is incomplete.
func (c *check) verify() (consistency.Result, compare.Outcome) {
	skipped := map[int32]string{}
	outcome, err := c.compareWithRetries(skipped)
	result := consistency.Result{Topic: c.s.topicName(c.id), Partition: int32(c.id.Partition), Status: consistency.Incomplete, Bytes: c.bytes}
	for _, broker := range slices.Sorted(maps.Keys(skipped)) {
		result.Problems = append(result.Problems, fmt.Sprintf("broker %d was not compared: %s", broker, skipped[broker]))
	}
	if err != nil {
		result.Problems = append(result.Problems, err.Error())
		return result, outcome
	}
	result.StartOffset = int64(outcome.Start)
	result.EndOffset = int64(outcome.End)
	result.Compacted = outcome.Compacted
	result.Differences = outcome.Differences
	switch {
	case len(outcome.Differences) > 0:
		result.Status = consistency.Different
	case len(skipped) > 0:
		return result, outcome
	case len(c.brokers) == 1:
		result.Status = consistency.SingleReplica
	default:
		result.Status = consistency.Consistent
	}
	c.publish(&result)
	return result, outcome
}

// compareWithRetries leaves out the replicas that are out of sync or keep failing, and stores the reasons in skipped.
func (c *check) compareWithRetries(skipped map[int32]string) (compare.Outcome, error) {
	failed := map[int32]string{}
	for attempt := 1; ; attempt++ {
		clear(skipped)
		outcome, err := c.compareOnce(failed, skipped)
		if err == nil || errors.Is(err, errDeleted) {
			return outcome, err
		}
		persistent := attempt >= maxAttempts || errors.Is(err, extension.VerifyReplica.ErrUnsupported) || errors.Is(err, errLagging)
		replica, ofReplica := errors.AsType[*replicaError](err)
		switch {
		case c.ctx.Err() != nil:
			return outcome, errors.New("the check was interrupted")
		case !persistent:
			env.Sleep(c.ctx, c.s.o.Env.Clock, firstBackoff<<(attempt-1))
		case ofReplica && replica.broker != c.partition.Leader:
			failed[replica.broker] = replica.err.Error()
		default:
			return outcome, err
		}
	}
}

func (c *check) compareOnce(failed, skipped map[int32]string) (compare.Outcome, error) {
	p, ok := c.s.o.Image().Partition(c.id)
	switch {
	case !ok:
		return compare.Outcome{}, errDeleted
	case p.Leader == controller.NoLeader:
		return compare.Outcome{}, errors.New("the partition has no leader")
	}
	c.partition = p
	c.brokers = nil
	c.dirs = map[int32]string{}
	for _, broker := range slices.Sorted(slices.Values(p.Replicas)) {
		switch {
		case !slices.Contains(p.ISR, broker): // its log may have divergent records that it has not truncated yet
			skipped[broker] = "it is not in the ISR"
		case failed[broker] != "":
			skipped[broker] = failed[broker]
		case len(c.brokers) == compare.MaxReplicas:
			skipped[broker] = "the partition has too many replicas"
		default:
			c.brokers = append(c.brokers, broker)
		}
	}
	if len(c.brokers) < 2 {
		return compare.Outcome{}, nil
	}
	var seed [8]byte
	c.s.o.Env.Rand.Read(seed[:])
	return compare.Compare(c, compare.Options{Brokers: c.brokers, MaxSuspects: c.s.maxSuspects(), Seed: binary.LittleEndian.Uint64(seed[:])})
}

// send sends a request to one replica. It carries the leader epoch of the current attempt, so it fails after a leader
// change.
func (c *check) send(broker int32, req replicaRequest, buffer []byte) (resp replicaResponse, err error) {
	req.Topic = c.id.Topic
	req.Partition = c.id.Partition
	req.LeaderEpoch = c.partition.LeaderEpoch
	switch {
	case c.ctx.Err() != nil:
		err = c.ctx.Err()
	case broker == c.s.o.NodeID:
		resp, err = c.s.serveReplica(c.ctx, req, buffer)
	default:
		var body extension.Binary
		if err = extension.VerifyReplica.Do(c.ctx, c.s.o.Broker(broker, interbroker.VerifyLane), req, &body); err == nil {
			err = resp.decode(body)
		}
	}
	if err != nil {
		return resp, &replicaError{broker, err}
	}
	return resp, nil
}

// Query implements compare.Replicas.
func (c *check) Query(broker int32, q compare.Query, buffer []byte) (compare.Page, error) {
	resp, err := c.send(broker, replicaRequest{Query: &q}, buffer)
	if err != nil {
		return compare.Page{}, err
	}
	if dir, known := c.dirs[broker]; known && dir != resp.Dir { // the copy may be less compacted than the original was
		return compare.Page{}, &replicaError{broker, errors.New("the replica moved to another log directory")}
	}
	c.dirs[broker] = resp.Dir
	c.bytes += resp.Page.Bytes
	if c.bytesPerSecond > 0 {
		pause(c.ctx, c.s.o.Env.Clock, c.meter, ratelimit.Cost(resp.Page.Bytes, c.bytesPerSecond)/time.Duration(len(c.brokers)))
	}
	return resp.Page, nil
}

// End implements compare.Replicas. It takes the leader's log end offset, and waits until every replica's high watermark
// has reached it. The leader's high watermark would not do, because a new leader's can be lower than its predecessor's.
func (c *check) End(stable bool) (kafkaproto.Offset, error) {
	leader, err := c.send(c.partition.Leader, replicaRequest{}, nil)
	if err != nil {
		return 0, err
	}
	lastStable, err := c.awaitAll("high watermark", leader.End, func(r *replicaResponse) kafkaproto.Offset { return r.HighWatermark })
	if err != nil || !stable {
		return leader.End, err
	}
	_, err = c.awaitAll("last stable offset", lastStable, func(r *replicaResponse) kafkaproto.Offset { return r.LastStable })
	return lastStable, err
}

var errLagging = errors.New("timed out")

// awaitAll waits until an offset has reached target on all replicas. It returns their highest last stable offset.
func (c *check) awaitAll(name string, target kafkaproto.Offset, offset func(*replicaResponse) kafkaproto.Offset) (lastStable kafkaproto.Offset, _ error) {
	clock := c.s.o.Env.Clock
	// A follower may need one fetch to end before it requests a new partition, and another to learn the high watermark.
	deadline := clock.Now().Add(waitTimeout + 2*c.s.o.Config.Duration("replica.fetch.wait.max.ms"))
	for _, broker := range c.brokers {
		for delay := time.Millisecond; ; delay = min(2*delay, 100*time.Millisecond) {
			resp, err := c.send(broker, replicaRequest{}, nil)
			if err != nil {
				return 0, err
			}
			if offset(&resp) >= target {
				lastStable = max(lastStable, resp.LastStable)
				break
			}
			if clock.Now().After(deadline) {
				return 0, &replicaError{broker, fmt.Errorf("%w waiting for its %s to move from %d to %d", errLagging, name, offset(&resp), target)}
			}
			env.Sleep(c.ctx, clock, delay)
		}
	}
	return lastStable, nil
}

// publish stores the health finding on every compared replica, so that it survives leader changes and the loss of a broker.
func (c *check) publish(result *consistency.Result) {
	const maxListed = 3
	var parts []string
	for _, d := range result.Differences[:min(len(result.Differences), maxListed)] {
		parts = append(parts, d.String())
	}
	finding := strings.Join(parts, "; ")
	if finding != "" {
		c.s.o.Logger.Error("replicas differ", "topic", result.Topic, "partition", result.Partition, "differences", finding)
	}
	for _, broker := range c.brokers {
		if _, err := c.send(broker, replicaRequest{Finding: &finding}, nil); err != nil && c.ctx.Err() == nil {
			c.s.o.Retrying("replica_check_finding", err, "topic", result.Topic, "partition", result.Partition)
		}
	}
}

// repair makes a replica fetch its records again, and returns when it is back in the ISR.
func (c *check) repair(r compare.Repair) error {
	if _, err := c.send(r.Broker, replicaRequest{RefetchFrom: &r.From}, nil); err != nil {
		return err
	}
	clock := c.s.o.Env.Clock
	before := c.partition.LeaderEpoch
	end, progressed := kafkaproto.NoOffset, clock.Now()
	for clock.Now().Sub(progressed) < 4*waitTimeout && env.Sleep(c.ctx, clock, firstBackoff) {
		p, ok := c.s.o.Image().Partition(c.id)
		if !ok {
			return errDeleted
		}
		if p.LeaderEpoch > before && slices.Contains(p.ISR, r.Broker) {
			return nil
		}
		c.partition = p
		if resp, err := c.send(r.Broker, replicaRequest{}, nil); err == nil && resp.End != end {
			end = resp.End
			progressed = clock.Now()
		}
	}
	return fmt.Errorf("broker %d has truncated its replica, but has not rejoined the ISR yet", r.Broker)
}
