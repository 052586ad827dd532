package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/internal/gapcheck"
	"github.com/streambus/streambus/partition"
)

// remote sends requests for one mirror to its leader at the source, outside a fetch session. The calling goroutine must
// own the mirror.
type remote struct {
	copier *copier
	mirror *mirror
	leader kmsg.Requestor
}

// fetch reads one partition without a fetch session, within the link's bandwidth and the source's quota.
func (r remote) fetch(ctx context.Context, from kafkaproto.Offset, lastEpoch kafkaproto.LeaderEpoch) (*kmsg.FetchResponseTopicPartition, error) {
	c, m := r.copier, r.mirror
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = m.Partition
	p.CurrentLeaderEpoch = m.sourceEpoch
	p.FetchOffset = int64(from)
	p.LastFetchedEpoch = int32(lastEpoch)
	p.PartitionMaxBytes = fetchBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes = c.maxFetchBytes()
	req.SessionEpoch = -1
	req.UnknownTags = copying.Undelayed()
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: m.sourceID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	for {
		if _, err := m.Ends(); err != nil { // leadership has moved
			return nil, err
		}
		sentAt := c.now()
		resp, err := req.RequestWith(ctx, r.leader)
		switch {
		case err != nil:
			return nil, err
		case resp.ErrorCode != 0:
			return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
		case len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1:
			got := &resp.Topics[0].Partitions[0]
			env.Sleep(ctx, c.Env.Clock, c.throttle(len(got.RecordBatches), sentAt))
			return got, nil
		case resp.ThrottleMillis == 0:
			return nil, errors.New("the source's fetch response lacks the partition")
		}
		env.Sleep(ctx, c.Env.Clock, time.Duration(resp.ThrottleMillis)*time.Millisecond)
	}
}

// listOffset sends a ListOffsets request for the partition. It returns -1 if no record is as recent as the timestamp.
func (r remote) listOffset(ctx context.Context, timestamp int64) (kafkaproto.Offset, error) {
	c, m := r.copier, r.mirror
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.Timestamp = m.Partition, m.sourceEpoch, timestamp
	p.UnknownTags = copying.Undelayed()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: c.sourceName(m.Topic), Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := req.RequestWith(ctx, r.leader)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, errors.New("the source returned no offset")
	}
	row := resp.Topics[0].Partitions[0]
	return kafkaproto.Offset(row.Offset), c.sourceError(row.ErrorCode, "Describe", "--topic "+c.sourceName(m.Topic))
}

// configs reads the topic's configs at the source. The mirror's own may still be those of an abandoned history.
func (r remote) configs(ctx context.Context) (topicConfigs, error) {
	var p plan
	all, err := r.copier.readConfigs(ctx, []controller.MirrorTopic{{Name: r.mirror.Topic}}, &p)
	configs, ok := all[r.mirror.Topic]
	if !ok {
		return nil, errors.Join(append(p.rejected, err, errors.New("cannot read the topic's configs at the source"))...)
	}
	for _, name := range contentConfigs {
		if _, set := configs[name]; !set {
			configs[name], _ = r.copier.Config.TopicDefault(name)
		}
	}
	return configs, nil
}

// awaitLoaded retries a read while it returns copying.ErrLoading, for at most nodeTimeout.
func (r remote) awaitLoaded(ctx context.Context, read func() error) error {
	for deadline := r.copier.now().Add(nodeTimeout); ; {
		if err := read(); !errors.Is(err, copying.ErrLoading) || r.copier.now().After(deadline) || !env.Sleep(ctx, r.copier.Env.Clock, copying.MinBackoff) {
			return err
		}
	}
}

// reader returns a reader of the source's log.
func (r remote) reader(ctx context.Context) gapcheck.Reader {
	return func(from kafkaproto.Offset) (batches []byte, end kafkaproto.Offset, err error) {
		err = r.awaitLoaded(ctx, func() error {
			p, err := r.fetch(ctx, from, kafkaproto.NoLeaderEpoch)
			if err != nil {
				return err
			}
			batches = p.RecordBatches
			end = kafkaproto.Offset(p.HighWatermark)
			if p.ErrorCode == 0 && len(batches) == 0 && from < end {
				return fmt.Errorf("offset %d of the source: %w", from, copying.ErrLoading)
			}
			return r.copier.sourceError(p.ErrorCode, "Read", "--topic "+r.copier.sourceName(r.mirror.Topic))
		})
		return batches, end, err
	}
}

// localReader returns a reader of the mirror's log that waits for tiered storage.
func (r remote) localReader(ctx context.Context) gapcheck.Reader {
	return func(from kafkaproto.Offset) (batches []byte, end kafkaproto.Offset, err error) {
		err = r.awaitLoaded(ctx, func() (err error) {
			batches, end, err = r.mirror.readLocal(from)
			return err
		})
		return batches, end, err
	}
}

// readLocal is a gapcheck.Reader of the mirror's log that does not wait for tiered storage.
func (m *mirror) readLocal(from kafkaproto.Offset) ([]byte, kafkaproto.Offset, error) {
	batches, _, err := m.read(from, partitionBytes)
	if len(batches) == 0 {
		return nil, from, err
	}
	return batches, m.from, err
}

// read returns unpacked batches from disk or tiered storage, with their aborted transactions. It returns none at the end of the log.
func (m *mirror) read(from kafkaproto.Offset, maxBytes int) ([]byte, []log.AbortedTxn, error) {
	ends, err := m.Ends()
	if err != nil || from >= ends.Next {
		return nil, nil, err
	}
	var result partition.ReadResult
	tiered := from < ends.Local
	if tiered {
		result = m.P.Read(partition.ReadRequest{
			Offset: from, MaxBytes: maxBytes, MinOneBatch: true, ReadCommitted: true, Undelayed: true,
			CurrentLeaderEpoch: m.Epoch, LastFetchedEpoch: kafkaproto.NoLeaderEpoch, ReplicaID: -1,
		})
	} else {
		result.Read, result.Err = m.P.ReadLog(m.Epoch, from, maxBytes, nil)
	}
	if result.Err != nil {
		return nil, nil, result.Err
	}
	defer result.Read.Release()
	batches, err := result.Read.Append(nil)
	if kafkaproto.HasPacked(batches) { // the source has them as their producers sent them
		leading, size, _ := kafkaproto.FitUnpacked(batches, maxBytes, true)
		batches = kafkaproto.AppendAllUnpacked(make([]byte, 0, size), leading)
	}
	switch {
	case err != nil:
	case !tiered:
		if result.Aborted, err = m.Aborted(from, result.Read.Next); err == nil {
			ends, err = m.Ends()
		}
		if err == nil && from < ends.Local { // local retention has just removed the records and their aborted transactions
			err = copying.ErrLoading
		}
	case len(batches) == 0:
		err = copying.ErrLoading
	}
	return batches, result.Aborted, err
}
