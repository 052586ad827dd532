package modeltest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	shareGroup         = "share"
	acknowledgeAccept  = 1
	acknowledgeRelease = 2
)

// consumeShared fetches once as a member of a read_committed share group, and accepts the records.
type consumeShared struct {
	target
	MaxRecords int32
}

func (op *consumeShared) generate(g *generator) {
	*op = consumeShared{g.target(), pick[int32](g, 1, 5, 500)}
}

func (op *consumeShared) apply(r *run) {
	p := r.partition(op.target)
	if !p.shared {
		r.setConfigs(kmsg.ConfigResourceTypeGroupConfig, shareGroup, map[string]string{
			"share.auto.offset.reset": "earliest",
			"share.isolation.level":   "read_committed",
		})
		p.shared = true
	}
	r.await("share group assigns the partition", func() error { return r.joinShareGroup(p) })
	r.await("share group consumes", func() error { return r.fetchAndAccept(p, op.MaxRecords) })
}

func (r *run) joinShareGroup(p *partition) error {
	resp, err := send[*kmsg.ShareGroupHeartbeatResponse](r.client, groupCoordinator(shareGroup), &kmsg.ShareGroupHeartbeatRequest{
		Version: 1, GroupID: shareGroup, MemberID: memberID, SubscribedTopicNames: []string{p.name},
	})
	if resp.Assignment != nil {
		for _, t := range resp.Assignment.TopicPartitions {
			if t.TopicID == p.topic.id && slices.Contains(t.Partitions, p.index) {
				return nil
			}
		}
	}
	return cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode), fmt.Errorf("%v is not assigned", p))
}

func (r *run) fetchAndAccept(p *partition, maxRecords int32) error {
	return r.fetchAndAcknowledge(p, maxRecords, acknowledgeAccept, func(rec *record) { rec.accepted = true })
}

// fetchAndAcknowledge opens a share session with a fetch, and closes it with the acknowledgement.
func (r *run) fetchAndAcknowledge(p *partition, maxRecords int32, kind int8, acknowledged func(*record)) error {
	leader, err := p.resolve(r.client)
	if err != nil {
		return err
	}
	resp, err := send[*kmsg.ShareFetchResponse](r.client, broker(leader), &kmsg.ShareFetchRequest{
		Version: 1, GroupID: new(shareGroup), MemberID: new(memberID),
		MaxWaitMillis: 30, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: maxRecords, BatchSize: maxRecords,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: p.topic.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: p.index}}}},
	})
	if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil || len(resp.Topics) == 0 {
		return err
	}
	result := resp.Topics[0].Partitions[0]
	if result.ErrorCode != 0 || len(result.AcquiredRecords) == 0 {
		return kerr.ErrorForCode(result.ErrorCode)
	}
	records := r.checkAcquired(p, result)
	if err := r.acknowledgeAcquired(broker(leader), p, kind, result.AcquiredRecords); err != nil {
		return retryOn(err, kerr.InvalidRecordState) // a leader change or retention has released the records
	}
	for _, rec := range records {
		acknowledged(rec)
	}
	return nil
}

func (r *run) checkAcquired(p *partition, result kmsg.ShareFetchResponseTopicPartition) []*record {
	batches, err := decodeBatches(result.Records)
	r.must("batches are valid", err)
	var fetched view
	fetched.add(batches, nil)
	var records []*record
	for _, got := range fetched.records {
		if !slices.ContainsFunc(result.AcquiredRecords, func(a kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) bool {
			return a.FirstOffset <= got.offset && got.offset <= a.LastOffset
		}) {
			continue
		}
		rec, err := p.observe(got, readCommitted)
		r.must("share group matches the model", err)
		if rec.accepted || got.offset < p.deletedTo {
			r.failf("share group matches the model", "%v: %v is delivered: accepted %t, deleted to %d", p, rec, rec.accepted, p.deletedTo)
		}
		if early := time.Until(rec.retryAt); early > 0 {
			r.failf("share group matches the model", "%v: %v is delivered %v before its backoff ends", p, rec, early)
		}
		rec.delivered = true
		records = append(records, rec)
	}
	return records
}

func (r *run) acknowledgeAcquired(leader broker, p *partition, kind int8, acquired []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) error {
	part := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.index}
	for _, a := range acquired {
		part.AcknowledgementBatches = append(part.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
			FirstOffset: a.FirstOffset, LastOffset: a.LastOffset, AcknowledgeTypes: []int8{kind},
		})
	}
	resp, err := send[*kmsg.ShareAcknowledgeResponse](r.client, leader, &kmsg.ShareAcknowledgeRequest{
		Version: 1, GroupID: new(shareGroup), MemberID: new(memberID), ShareSessionEpoch: -1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: p.topic.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{part}}},
	})
	if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// drainShared consumes until the share group has received every committed record that neither retention nor compaction may have removed.
func (r *run) drainShared(p *partition) {
	r.await("share group assigns the partition", func() error { return r.joinShareGroup(p) })
	r.await("share group receives every record", func() error {
		if err := r.fetchAndAccept(p, 500); err != nil {
			return err
		}
		for _, rec := range r.read(p, readCommitted, readOptions{}) {
			if !rec.delivered && rec.expiresAt == never && !p.mayBeCompacted(rec) {
				return fmt.Errorf("%v: %v was not delivered", p, rec)
			}
		}
		return nil
	})
}
