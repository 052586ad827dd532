package groups

import (
	"slices"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// commitOffsets handles an OffsetCommit. Kafka: OffsetMetadataManager.commitOffset.
func (m *Machine) commitOffsets(t machine.Ticket, in *OffsetCommit) {
	validator, err := m.checkCommit(in)
	if err != nil {
		m.step.Reply(t, nil, err)
		return
	}
	expire := kafkaproto.NoTimestamp
	if in.Retention >= 0 {
		expire = toTimestamp(m.step.Now.Add(in.Retention))
	}
	m.writeOffsets(t, in.Group, in.Offsets, expire, validator)
}

// checkCommit validates the group and member of a commit. A commit without a generation may name a nonexistent group,
// which the replay of its records then creates.
func (m *Machine) checkCommit(in *OffsetCommit) (commitValidator, error) {
	g := m.groups[in.Group]
	switch {
	case len(in.Group) > maxStringBytes:
		return nil, kafkaproto.ErrInvalidGroupID
	case g != nil && in.IsCopy && m.consumesMirror(g, in.Offsets):
		return nil, ErrCommittedLocally
	case g == nil && in.Generation < 0:
		return nil, nil
	case g == nil && in.KnowsEpochs:
		return nil, kafkaproto.ErrGroupIDNotFound
	case g == nil:
		return nil, kafkaproto.ErrIllegalGeneration
	}
	return g.kind.MayCommit(&m.step, in.MemberID, in.InstanceID, in.Generation, in.KnowsEpochs)
}

// consumesMirror reports whether a client has committed an offset of a mirror, or is about to commit one of rows. It considers all of the
// group's offsets, because a consumer commits only the partitions from which it has read.
func (m *Machine) consumesMirror(g *group, rows []CommitOffset) bool {
	for _, t := range g.topics {
		for _, e := range t.entries {
			// The record of an offset with an expiration time has no tags. A link never sets that time.
			if e.detail != nil && (e.detail.ofMirror || e.detail.expireTime != kafkaproto.NoTimestamp) {
				return true
			}
		}
	}
	return slices.ContainsFunc(rows, func(r CommitOffset) bool { return m.isPending(g, r.Topic, r.Partition) })
}

// writeOffsets writes a record for each valid partition, and responds with a result for each. As in Kafka, the whole
// request fails if validator rejects any partition. All records share one allocation.
func (m *Machine) writeOffsets(t machine.Ticket, group string, rows []CommitOffset, expire kafkaproto.Timestamp, validator commitValidator) {
	out := make([]OffsetCommitResult, len(rows))
	records, size := 0, 0
	for i := range rows {
		r := &rows[i]
		out[i] = OffsetCommitResult{Topic: r.Topic, Partition: r.Partition}
		if isTooLong(r.Metadata, m.o.MaxMetadataBytes) || len(r.Topic) > maxStringBytes {
			out[i].Err = kafkaproto.ErrOffsetMetadataTooLarge
			continue
		}
		if validator != nil {
			if err := validator(r.TopicID, r.Partition); err != nil {
				m.step.Reply(t, nil, err)
				return
			}
		}
		records++
		size += offsetOverhead + len(group) + len(r.Topic)
		if r.Metadata != nil {
			size += len(*r.Metadata)
		}
	}
	if size > m.step.BatchBytes {
		m.step.Reply(t, nil, kafkaproto.ErrInvalidCommitOffsetSize)
		return
	}
	m.step.Reply(t, out, nil)
	if records == 0 {
		return
	}
	m.step.Result.Records = make([]machine.Record, 0, records)
	buf := make([]byte, 0, size)
	for i := range rows {
		if out[i].Err == nil {
			var r machine.Record
			r, buf = m.offsetRecord(buf, group, &rows[i], expire)
			m.step.Record(r)
		}
	}
}

func (m *Machine) offsetRecord(buf []byte, group string, row *CommitOffset, expire kafkaproto.Timestamp) (machine.Record, []byte) {
	c := committedOffset{offset: row.Offset, leaderEpoch: row.LeaderEpoch, commitTime: toTimestamp(m.step.Now), expireTime: expire, topicID: row.TopicID}
	c.ofMirror = row.OfMirror
	if row.Metadata != nil {
		c.metadata = *row.Metadata
	}
	if row.Timestamp != nil {
		c.commitTime = *row.Timestamp
	}
	return appendOffset(buf, group, row.Topic, row.Partition, &c)
}

// isTooLong reports whether metadata exceeds maxLength as Java measures strings, in UTF-16 code units. A string never
// has more code units than UTF-8 bytes, so short strings need no decoding.
func isTooLong(metadata *string, maxLength int) bool {
	switch {
	case metadata == nil:
		return false
	case len(*metadata) > maxStringBytes:
		return true
	case len(*metadata) <= maxLength:
		return false
	}
	units := 0
	for s := *metadata; s != ""; {
		r, n := utf8.DecodeRuneInString(s)
		units += max(utf16.RuneLen(r), 1)
		s = s[n:]
	}
	return units > maxLength
}
