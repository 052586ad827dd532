package main

// The cost of reading, replicating and deleting records that have left all caches. No producer runs meanwhile.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	removalPeriod = time.Minute
	// minColdBytes is the share of the records that must come from the device, or the measurement is invalid.
	minColdBytes = 0.95
)

func (r *ageingRun) measureOldRecords(ctx context.Context, res *result) error {
	err := r.settle(ctx)
	if err != nil {
		return err
	}
	res.replay, err = r.replay(ctx)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	err = r.coolBroker(ctx)
	if err != nil {
		return err
	}
	follower, err := r.startFollower(ctx)
	if err != nil {
		return err
	}
	defer follower.kill()
	err = r.device.evictAll()
	if err != nil {
		return err
	}
	res.rebuild, err = r.rebuild(ctx, res.replay.bytes, names(r.load.topics, retainedKinds, coldNumbers...)...)
	if err != nil {
		return fmt.Errorf("rebuild: %w", err)
	}
	res.freed, res.deletion, err = r.remove(ctx, names(r.load.topics, retainedKinds, removedNumber))
	return err
}

// coolBroker leaves an idle broker without records in its own memory.
func (r *run) coolBroker(ctx context.Context) error {
	err := r.broker.dropCaches(ctx)
	if err != nil {
		return err
	}
	return r.settle(ctx)
}

func (c cost) checkCold() error {
	if c.bytes == 0 || c.perByte(c.readBytes) < minColdBytes {
		return fmt.Errorf("the records did not come from the disk: %s", c)
	}
	return nil
}

// replay has one consumer for each kind of topic in turn.
func (r *ageingRun) replay(ctx context.Context) (total cost, err error) {
	err = r.coolBroker(ctx)
	if err != nil {
		return total, err
	}
	for _, kind := range retainedKinds {
		topics := names(r.load.topics, []string{kind}, coldNumbers...)
		if len(topics) == 0 {
			continue
		}
		c, err := r.consume(ctx, topics)
		if err != nil {
			return total, err
		}
		r.detail("replay of %s topics: %s", kind, c)
		total.bytes += c.bytes
		total.reads += c.reads
		total.readBytes += c.readBytes
	}
	return total, total.checkCold()
}

// consume reads the topics together, so that responses come near their limit. Its fetch sizes are the Java consumer's.
func (r *ageingRun) consume(ctx context.Context, topics []string) (c cost, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	starts, startsErr := r.broker.admin.ListStartOffsets(ctx, topics...)
	ends, endsErr := r.broker.admin.ListEndOffsets(ctx, topics...)
	err = errors.Join(startsErr, endsErr, starts.Error(), ends.Error(), r.device.evictAll())
	if err != nil {
		return c, err
	}
	var records int64
	ends.Each(func(end kadm.ListedOffset) { records += end.Offset - starts[end.Topic][end.Partition].Offset })
	c.bytes = records * int64(len(r.load.batch()))
	c.traffic, err = r.device.during(func() error {
		client, err := kgo.NewClient(kgo.SeedBrokers(r.broker.address), kgo.ConsumeTopics(topics...), kgo.RequestTimeoutOverhead(time.Minute))
		if err != nil {
			return err
		}
		defer client.Close()
		for err == nil && records > 0 {
			fetches := client.PollFetches(ctx)
			records -= int64(fetches.NumRecords())
			err = fetches.Err()
		}
		return err
	})
	return c, err
}

// rebuild adds the follower to all partitions of the topics at once, without a throttle, and waits until it is in their ISRs.
func (r *run) rebuild(ctx context.Context, bytes int64, topics ...string) (cost, error) {
	admin := r.broker.admin
	details, err := admin.ListTopics(ctx, topics...)
	if err != nil {
		return cost{}, err
	}
	var req kadm.AlterPartitionAssignmentsReq
	details.EachPartition(func(p kadm.PartitionDetail) { req.Assign(p.Topic, p.Partition, []int32{leaderID, followerID}) })
	work, err := r.device.during(func() error {
		resp, err := admin.AlterPartitionAssignments(ctx, req)
		if err != nil || resp.Error() != nil {
			return errors.Join(err, resp.Error())
		}
		return retry(ctx, func() error {
			details, err := admin.ListTopics(ctx, topics...)
			details.EachPartition(func(p kadm.PartitionDetail) {
				if !slices.Contains(p.ISR, followerID) {
					err = fmt.Errorf("the new replica of %s-%d is not in the ISR", p.Topic, p.Partition)
				}
			})
			return errors.Join(err, details.Error())
		})
	})
	if err != nil {
		return cost{}, err
	}
	c := cost{work, bytes}
	r.detail("rebuild: %s", c)
	return c, c.checkCold()
}

// remove deletes the topics, and returns the share of their size by which the free space has grown after removalPeriod. It returns
// earlier if that is all of it.
func (r *run) remove(ctx context.Context, topics []string) (freed float64, c cost, err error) {
	size, sizeErr := r.broker.size(ctx, topics...)
	before, freeErr := r.device.free()
	if sizeErr != nil || freeErr != nil {
		return 0, c, errors.Join(sizeErr, freeErr)
	}
	work, err := r.device.during(func() error {
		began := time.Now()
		resp, err := r.broker.admin.DeleteTopics(ctx, topics...)
		err = errors.Join(err, resp.Error())
		for err == nil && freed < 1 && time.Since(began) < removalPeriod {
			env.Sleep(ctx, env.System().Clock, pollInterval)
			syncErr := r.device.sync() // blocks are free when the journal has been committed
			free, freeErr := r.device.free()
			freed = min(float64(free-before)/float64(size), 1)
			err = errors.Join(syncErr, freeErr, ctx.Err())
		}
		return err
	})
	if err != nil {
		return 0, c, fmt.Errorf("delete topics: %w", err)
	}
	c = cost{work, size}
	r.detail("deletion: %s", c)
	return freed, c, nil
}
