package gc

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
)

const (
	dialTimeout    = 2 * time.Second
	reportTimeout  = 2 * time.Minute
	maxReportBytes = 64 << 10
)

// report describes the diskless replicas of one broker. It is sent as JSON.
type report struct {
	Epoch  uint32  `json:"epoch"`           // the oldest that they reference or accept
	Holder Replica `json:"holder,omitzero"` // references that epoch, or has caused Error
	Digest uint64  `json:"digest"`          // the sum of their replicaDigest
	Error  string  `json:"error,omitempty"`
	// LastUpload lets the collector check that both use the same store.
	LastUpload string `json:"lastUpload,omitempty"`
	// Stray takes the place of Holder for a log that the metadata does not know as a diskless replica.
	Stray string `json:"stray,omitempty"`

	absence error // set by absentReport
}

// Replica identifies a replica of a diskless partition.
type Replica struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Broker    int32  `json:"broker"`
}

// ReplicaError reports that a replica holds deletion back.
type ReplicaError struct {
	Replica
	Reason string
}

// Error implements error.
func (e *ReplicaError) Error() string {
	return fmt.Sprintf("%s-%d on broker %d: %s", e.Topic, e.Partition, e.Broker, e.Reason)
}

func replicaDigest(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) uint64 {
	sum := sha256.Sum256(kafkaproto.AppendInt64s(id.Topic[:], int64(id.Partition), int64(epoch)))
	return binary.BigEndian.Uint64(sum[:])
}

// eachPartition calls f with each diskless partition, until it returns an error.
func eachPartition(image *controller.Image, f func(kafkaproto.TopicPartition, *controller.Topic, *controller.Partition) error) error {
	for t := range image.Topics() {
		if !image.HasReferences(t) {
			continue
		}
		for _, p := range t.Partitions {
			if err := f(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}, t, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// ServeReport sends this broker's report, and closes the connection.
func (c *Collector) ServeReport(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	_ = json.NewEncoder(conn).Encode(c.localReport(ctx)) // the collector reports a missing response
}

func (c *Collector) localReport(ctx context.Context) report {
	image := c.o.Image() // before the logs are read, so that it bounds every later append
	r := report{Epoch: diskless.OldestAdmitted(image.UploadEpoch())}
	if service := c.o.Partitions.Diskless(); service != nil {
		r.LastUpload = service.LastUpload()
	}
	err := eachPartition(image, func(id kafkaproto.TopicPartition, t *controller.Topic, p *controller.Partition) error {
		if !slices.Contains(p.Replicas, c.o.NodeID) {
			return nil
		}
		uploads := c.o.Partitions.UploadsBatches(id) // before the log is read; the replica may not have applied the image yet
		oldest, err := c.o.Partitions.OldestUploadEpoch(ctx, id, p.LeaderEpoch)
		if disabledIn := image.DisklessDisabledIn(t.ID); disabledIn > 0 && (uploads || oldest != math.MaxUint32) {
			oldest = min(oldest, disabledIn) // so that the topic stays as it is, even if the reference is from a later epoch
		}
		if err == nil && p.Leader == controller.NoLeader {
			err = errNoLeader // gather checks this too, but not in release 0.5.0
		}
		if err != nil || oldest < r.Epoch {
			r.Epoch = oldest
			r.Holder = Replica{t.Name, int32(p.ID), c.o.NodeID}
		}
		r.Digest += replicaDigest(id, p.LeaderEpoch)
		return errors.Join(err, ctx.Err())
	})
	if err == nil {
		err = c.addStrays(ctx, image, &r)
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

func (c *Collector) addStrays(ctx context.Context, image *controller.Image, r *report) error {
	strays, err := c.o.Partitions.FindStrayReferences(ctx, image)
	if err != nil {
		r.Holder = Replica{}
	}
	for _, s := range strays {
		if s.Oldest < r.Epoch {
			r.Epoch = s.Oldest
			r.Holder = Replica{}
			r.Stray = fmt.Sprintf("log %s on broker %d references old WAL objects, and is quarantined or no longer diskless", s.ID, c.o.NodeID)
		}
	}
	return err
}

// absentReport stands in for a stopped broker of which no clean election can choose a diskless replica. Its committed references are also
// on the leaders, or their records are tiered, and it discards the others when it returns. Only an unclean election could make these count,
// so the broker keeps objects as long as a quarantined log would. An earlier release could return with references that it takes for records.
func (c *Collector) absentReport(image *controller.Image, broker int32, cause error) (r report, ok bool) {
	if image.Active(broker) || image.Features()[controller.StreambusVersion] < controller.KeepsObjectsLevel {
		return r, false
	}
	err := eachPartition(image, func(_ kafkaproto.TopicPartition, _ *controller.Topic, p *controller.Partition) error {
		if slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker) {
			return cause
		}
		return nil
	})
	state := image.Diskless()
	oldest := int64(state.Epoch) - int64(c.o.Quarantine/c.o.Interval) - 1
	if err != nil || oldest < int64(state.Unreferenced) {
		return r, false
	}
	return report{Epoch: uint32(oldest), absence: fmt.Errorf("WAL objects are kept for log.quarantine.ms: %w", cause)}, true
}

var errNoLeader = errors.New("the partition has no leader, so no replica is known to be complete")

// gather returns the report with the oldest epoch. It fails unless every diskless replica of the image is accounted for.
func (c *Collector) gather(ctx context.Context, image *controller.Image) (report, error) {
	digests := map[int32]uint64{}
	for b := range image.Brokers() {
		if b.Active() {
			digests[b.ID] = 0
		}
	}
	err := eachPartition(image, func(id kafkaproto.TopicPartition, t *controller.Topic, p *controller.Partition) error {
		if p.Leader == controller.NoLeader {
			return &ReplicaError{Replica{t.Name, int32(p.ID), p.Replicas[0]}, errNoLeader.Error()}
		}
		for _, broker := range p.Replicas {
			digests[broker] += replicaDigest(id, p.LeaderEpoch)
		}
		return nil
	})
	if err != nil {
		return report{}, err
	}
	oldest := report{Epoch: diskless.OldestAdmitted(image.UploadEpoch())}
	var mu sync.Mutex
	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(concurrency)
	for broker, digest := range digests {
		requests.Go(func() error {
			r, err := c.checkedReport(ctx, image, broker, digest)
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			if r.Epoch < oldest.Epoch {
				oldest = r
			}
			return nil
		})
	}
	err = requests.Wait()
	return oldest, err
}

func (c *Collector) checkedReport(ctx context.Context, image *controller.Image, broker int32, digest uint64) (report, error) {
	unreported := func(cause error) error {
		return fmt.Errorf("broker %d has not reported which WAL objects it needs: %w", broker, cause)
	}
	r, err := c.request(ctx, broker)
	switch {
	case err != nil:
		if absent, ok := c.absentReport(image, broker, unreported(err)); ok {
			return absent, nil
		}
		return r, unreported(err)
	case r.Error != "" && r.Holder.Topic != "":
		return r, &ReplicaError{r.Holder, r.Error}
	case r.Error != "":
		return r, unreported(errors.New(r.Error))
	case r.Digest != digest:
		return r, unreported(errors.New("its replicas or their leaders differ from the metadata"))
	}
	if err := c.checkSameStore(ctx, image, r.LastUpload); err != nil {
		return r, fmt.Errorf("broker %d may use another store than broker %d, which cannot read its last upload: %w", broker, c.o.NodeID, err)
	}
	return r, nil
}

// checkSameStore looks for another broker's object, if that is too recent to have been deleted.
func (c *Collector) checkSameStore(ctx context.Context, image *controller.Image, name string) error {
	if epoch, ok := diskless.EpochOf(name); !ok || epoch < diskless.OldestAdmitted(image.UploadEpoch()) {
		return nil
	}
	_, err := c.o.Store.Get(ctx, c.o.Root+"/"+name, 0, 1, io.Discard)
	return err
}

func (c *Collector) request(ctx context.Context, broker int32) (r report, err error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return r, err
	}
	if broker == c.o.NodeID {
		return c.localReport(ctx), nil
	}
	conn, err := c.o.Dial(broker, dialTimeout)
	if err != nil {
		return r, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = json.NewDecoder(io.LimitReader(conn, maxReportBytes)).Decode(&r)
	return r, err
}
