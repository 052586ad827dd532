package partition

// The write path of diskless topics. Package diskless has the overview.

import (
	"context"
	"errors"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition/internal/validate"
	"github.com/streambus/streambus/partition/replication"
)

var (
	errNoDisklessStore = kafkaproto.ErrKafkaStorageError.With("%w: this broker lacks remote.log.storage.url", diskless.ErrUnavailable)
	// errNotDiskless is retriable: the metadata of the gateway or of this node will catch up.
	errNotDiskless = kafkaproto.ErrNotLeaderOrFollower.With("the topic is not diskless")
	errAbandoned   = kafkaproto.ErrNetworkException.With("the producer has disconnected")
)

// Diskless reports whether the partition's topic is diskless.
func (p *Partition) Diskless() bool { return p.topic.Load().diskless }

// HasReferences reports whether the log may have references, which it also does for a while after diskless.enable is turned off.
func (p *Partition) HasReferences() bool { return p.topic.Load().log.References }

// Diskless returns the node's service for diskless topics, or nil if it has no object store.
func (m *Manager) Diskless() *diskless.Service { return m.diskless }

// appendDiskless continues Append for a diskless topic. It uploads the validated batches, unless a gateway has done so,
// and then appends their references. The partition's state may change during the upload, so it is checked again.
func (p *Partition) appendDiskless(pd *pendingAppend, data []byte, r AppendRequest) {
	service := p.manager.diskless
	if service == nil {
		pd.reject(errNoDisklessStore)
		return
	}
	pd.publisher = nil
	pd.uploaded = true
	later := AppendRequest{
		Acks: r.Acks, Timeout: r.Timeout, CurrentLeaderEpoch: r.CurrentLeaderEpoch, Client: r.Client, Version: r.Version, TransactionalID: r.TransactionalID,
		Abandoned: r.Abandoned,
	}
	p.uploads.Add(1)
	if r.Reference {
		service.Gather(data, func() { p.appendUploaded(pd, data, &later, nil) })
		return
	}
	release := pd.release
	pd.release = nil
	service.AddFor(p.manager.ctx, p.id, data, r.HeldBytes, func(references []byte, err error) { p.appendUploaded(pd, references, &later, err) })
	if release != nil {
		release()
	}
}

// appendUploaded continues appendDiskless with the result of the upload.
func (p *Partition) appendUploaded(pd *pendingAppend, references []byte, r *AppendRequest, err error) {
	defer p.uploads.Add(-1)
	pd.records = references
	if rejection := p.admit(r.write()); rejection != nil && rejection != ErrMirror { // see appendToLog
		err = rejection
	} else if r.Abandoned != nil && r.Abandoned() {
		err = errAbandoned
	}
	if err != nil {
		pd.reject(err)
		return
	}
	pd.deadline = p.manager.elapsed() + max(r.Timeout, 0) // as in Kafka, the timeout is that of the replication
	p.appendValid(pd, references, r, p.manager.now())
}

// admitReferences returns a retriable error unless the leader may append references now. It accepts the uploads that were in flight when
// diskless.enable was turned off, for as long as its report to package gc keeps the topic from becoming ordinary. roleMu is held.
func (p *Partition) admitReferences(references []byte) error {
	t := p.topic.Load()
	if !t.diskless && !p.manager.diskless.Admits(t.disklessUntil) {
		return errNotDiskless
	}
	return p.manager.diskless.Admit(references)
}

// validateReference replaces the validation of a reference from a gateway, which has validated the records.
func validateReference(r *AppendRequest) ([]byte, error) {
	b, err := kafkaproto.SingleBatch(r.Records)
	if err != nil {
		return nil, err
	}
	return b, b.CheckCRC()
}

// Validator checks batches as the leaders of a topic would, on a node that need not have a replica.
type Validator struct {
	settings *topicSettings
	clock    env.Clock
}

// NewValidator returns a Validator for a topic's current configs.
func (m *Manager) NewValidator(topic string, configs map[string]string) Validator {
	settings, _ := newTopicSettings(topic, m.config, configs) // replicas use the same fallback, and report the error
	return Validator{settings, m.env.Clock}
}

// Validate returns the bytes that a leader would store for the request's Records, Client, Version and Schemas. Unlike a
// leader, it does not wait for a schema that was just registered.
func (v Validator) Validate(r AppendRequest) ([]byte, error) {
	t := v.settings
	batches := validate.Request{Records: r.Records, Client: r.Client, Version: r.Version, Now: kafkaproto.Timestamp(v.clock.Now().UnixMilli())}
	if t.validation.Enabled() {
		if r.Schemas == nil {
			return nil, errNoRegistry
		}
		batches.Inspector = r.Schemas.Inspector(t.name, t.validation)
	}
	data, err := t.batches.Validate(&batches)
	kafkaproto.ClearPackedMarks(data)
	return data, err
}

// UploadsBatches reports whether this node has a replica of the partition that treats its topic as diskless.
func (m *Manager) UploadsBatches(id kafkaproto.TopicPartition) bool {
	p, err := m.Partition(id)
	return err == nil && p.Diskless()
}

// writePollInterval is how often OldestUploadEpoch checks whether earlier appends have been written.
const writePollInterval = 5 * time.Millisecond

// OldestUploadEpoch returns the oldest upload epoch that this node's replica references, or math.MaxUint32. That
// includes all appends that were admitted before the call. It fails unless the replica is in the given leader epoch
// throughout.
func (m *Manager) OldestUploadEpoch(ctx context.Context, id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) (uint32, error) {
	p, err := m.Partition(id)
	if err != nil {
		return 0, errors.New("the replica is offline")
	}
	checkEpoch := func() error {
		current, _ := p.Epoch()
		return replication.CheckEpoch(epoch, current)
	}
	p.roleMu.Lock() // waits for the appends between Admit and the log
	l := p.log()
	end := l.Ends().Next
	err = checkEpoch()
	p.roleMu.Unlock()
	if err != nil {
		return 0, err
	}
	for ends := l.Ends(); ends.Written < min(end, ends.Next); ends = l.Ends() {
		if !env.Sleep(ctx, m.env.Clock, writePollInterval) {
			return 0, ctx.Err()
		}
	}
	oldest, err := p.references.Oldest(ctx, l, end)
	return oldest, errors.Join(err, checkEpoch())
}

// AuditedLogs returns the logs that the node leads and that may have references, for diskless.Service.Audit.
func (m *Manager) AuditedLogs() (logs []diskless.AuditedLog) {
	for _, p := range m.Partitions() {
		if _, err := p.Epoch(); err == nil && p.HasReferences() {
			logs = append(logs, diskless.AuditedLog{Log: p.log(), Search: &p.references})
		}
	}
	return logs
}

// segmentLimits returns when a diskless topic's records move from WAL objects to tiered storage. WAL objects take the
// place of the local disk, so local retention limits them too.
func (p *Partition) segmentLimits() diskless.SegmentLimits {
	const minBytes = 1 << 20 // Kafka's minimum of segment.bytes
	t := p.topic.Load()
	local := &t.config.Tiering
	limits := diskless.SegmentLimits{
		Bytes: t.log.SegmentBytes, Age: t.config.SegmentTime,
		Retention: local.LocalRetention, RetentionInterval: p.manager.config.Duration("log.retention.check.interval.ms"),
	}
	if local.LocalRetention >= 0 {
		limits.Age = min(limits.Age, local.LocalRetention)
	}
	if local.LocalRetentionBytes >= 0 {
		limits.Bytes = min(limits.Bytes, max(local.LocalRetentionBytes, minBytes))
	}
	return limits
}
