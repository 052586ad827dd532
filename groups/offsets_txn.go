package groups

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// transaction holds the pending offsets of a producer's open transaction.
type transaction struct {
	offsets map[offsetKey]committedOffset
	groups  map[string]struct{} // IDs of the groups that list this producer in openTxns
}

// offsetKey identifies a group's offset for one partition.
type offsetKey struct {
	group, topic string
	partition    kafkaproto.PartitionID
}

// commitTxnOffsets adds offsets to a producer's open transaction (KIP-98, KIP-447). Kafka:
// OffsetMetadataManager.commitTransactionalOffset.
//
// A consume-transform-produce application commits its input offsets atomically with its output. Such offsets go through
// these stages:
//
//  1. This step validates the consumer's member ID and generation or member epoch. That fences a zombie whose
//     partitions were reassigned, even if its producer epoch is still valid. Producers that send no group metadata skip
//     the check.
//  2. The step writes ordinary offset records, but sets Result.Producer, so they are appended as a transactional batch.
//  3. Replay sees the producer ID, and stores the offsets in Machine.txns as pending instead of in the group.
//  4. The transaction coordinator has a COMMIT or ABORT marker written to this partition, and ReplayMarker applies or
//     discards the pending offsets.
//
// Stages 3 and 4 depend only on the log, so a new coordinator recovers open transactions by replaying it.
//
// While an offset is pending, OffsetFetch returns the previous committed offset. A consumer that takes over the
// partition must not start from there: if the transaction then committed, its records would be processed twice.
// Consumers therefore set RequireStable, receive UNSTABLE_OFFSET_COMMIT, and retry until the marker has arrived.
//
// A pending offset also prevents the expiration of its group and of the partition's committed offset. An offset
// tombstone deletes the committed offset and all pending ones, so that a later COMMIT marker cannot restore a deleted
// offset.
func (m *Machine) commitTxnOffsets(t machine.Ticket, in *TxnOffsetCommit) {
	validator, err := m.checkTxnCommit(in)
	if err != nil {
		m.step.Reply(t, nil, in.errorForVersion(err))
		return
	}
	if check := validator; check != nil {
		validator = func(topic kafkaproto.TopicID, p kafkaproto.PartitionID) error {
			return in.errorForVersion(check(topic, p))
		}
	}
	m.writeOffsets(t, in.Group, in.Offsets, kafkaproto.NoTimestamp, validator)
	if len(m.step.Result.Records) > 0 {
		p := in.Producer
		m.step.Result.Producer = &p
	}
}

// errorForVersion translates err to an error that the request's version defines.
func (in *TxnOffsetCommit) errorForVersion(err error) error {
	if !in.KnowsEpochs && errors.Is(err, kafkaproto.ErrStaleMemberEpoch) {
		return kafkaproto.ErrIllegalGeneration
	}
	return err
}

// checkTxnCommit is the equivalent of checkCommit for a TxnOffsetCommit.
func (m *Machine) checkTxnCommit(in *TxnOffsetCommit) (commitValidator, error) {
	g := m.groups[in.Group]
	switch {
	case len(in.Group) > maxStringBytes:
		return nil, kafkaproto.ErrInvalidGroupID
	case in.Producer.ID < 0:
		return nil, kafkaproto.ErrInvalidProducerIDMapping
	case g == nil && in.Generation >= 0 && in.KnowsEpochs:
		return nil, kafkaproto.ErrGroupIDNotFound
	case g == nil && in.Generation >= 0:
		return nil, kafkaproto.ErrIllegalGeneration
	case g == nil:
		return nil, nil
	}
	return g.kind.MayCommitInTransaction(in.MemberID, in.InstanceID, in.Generation)
}

// putPending adds a pending offset to the producer's open transaction, and copies its strings.
func (m *Machine) putPending(producer int64, g *group, topic string, p kafkaproto.PartitionID, c *committedOffset) {
	txn := m.txns[producer]
	if txn == nil {
		txn = &transaction{offsets: map[offsetKey]committedOffset{}, groups: map[string]struct{}{}}
		m.txns[producer] = txn
	}
	if _, ok := txn.groups[g.id]; !ok {
		txn.groups[g.id] = struct{}{}
		g.openTxns = append(g.openTxns, producer)
	}
	kept := *c
	kept.metadata = strings.Clone(c.metadata)
	txn.offsets[offsetKey{g.id, strings.Clone(topic), p}] = kept
}

// isPending reports whether any open transaction has a pending offset for the partition.
func (m *Machine) isPending(g *group, topic string, p kafkaproto.PartitionID) bool {
	for _, producer := range g.openTxns {
		if _, ok := m.txns[producer].offsets[offsetKey{g.id, topic, p}]; ok {
			return true
		}
	}
	return false
}

// removePending removes the partition's pending offset from all open transactions, which remain open.
func (m *Machine) removePending(g *group, topic string, p kafkaproto.PartitionID) {
	for _, producer := range g.openTxns {
		delete(m.txns[producer].offsets, offsetKey{g.id, topic, p})
	}
}

// pendingOffsets returns the keys of a group's pending offsets, sorted and without duplicates.
func (m *Machine) pendingOffsets(g *group) []offsetKey {
	var out []offsetKey
	for _, producer := range g.openTxns {
		for name := range m.txns[producer].offsets {
			if name.group == g.id {
				out = append(out, name)
			}
		}
	}
	slices.SortFunc(out, func(a, b offsetKey) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
	return slices.Compact(out)
}

// ReplayMarker replays the marker that ends a producer's transaction. An abort discards the pending offsets. A commit
// makes each of them the committed offset, unless the current one was written later in the log. Kafka:
// OffsetMetadataManager.replayEndTransactionMarker.
//
// The positions of the offset records decide, not the position of the marker. For example, with these records for one
// partition:
//
//	log offset 10: producer 7 commits offset 100 in a transaction
//	log offset 11: a consumer commits offset 120 outside a transaction
//	log offset 12: COMMIT marker of producer 7
//
// the committed offset stays 120. Records 10 and 11 have the same key, so compaction keeps only record 11. If the
// marker made 100 current, a coordinator that loaded the compacted log would disagree with one that had replayed all
// three records.
func (m *Machine) ReplayMarker(_ int64, p machine.Producer, commit bool) {
	txn := m.txns[p.ID]
	if txn == nil {
		return
	}
	delete(m.txns, p.ID)
	if commit {
		for name, c := range txn.offsets {
			g := m.groups[name.group]
			if old, ok := g.offset(name.topic, name.partition); !ok || c.recordOffset > old.recordOffset {
				g.putOffset(name.topic, name.partition, &c)
			}
		}
	}
	for id := range txn.groups {
		g := m.groups[id] // never nil: removeGroup keeps groups with open transactions
		g.openTxns = slices.DeleteFunc(g.openTxns, func(id int64) bool { return id == p.ID })
		if g.deleted && len(g.openTxns) == 0 {
			delete(m.groups, id)
		}
	}
}
