package groups

import (
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// commitOffsets stores offsets. Kafka: OffsetMetadataManager.commitOffset.
func (m *Machine) commitOffsets(t machine.Ticket, in *OffsetCommit) {
	may, err := m.checkCommit(in)
	if err != nil {
		m.step.Answer(t, nil, err)
		return
	}
	expire := kafkaproto.NoTimestamp
	if in.Retention >= 0 {
		expire = stamp(m.step.Now.Add(in.Retention))
	}
	m.writeOffsets(t, in.Group, in.Offsets, expire, may)
}

// checkCommit tells whether the caller may commit. A commit for a group that does not exist makes the group, unless it names a generation.
func (m *Machine) checkCommit(in *OffsetCommit) (mayCommit, error) {
	g := m.groups[in.Group]
	switch {
	case len(in.Group) > longestString:
		return nil, kafkaproto.ErrInvalidGroupID
	case g == nil && in.Generation < 0:
		return nil, nil
	case g == nil && (in.KnowsEpochs || in.KnowsGroupIDNotFound):
		return nil, kafkaproto.ErrGroupIDNotFound
	case g == nil:
		return nil, kafkaproto.ErrIllegalGeneration
	}
	return g.kind.MayCommit(&m.step, in.MemberID, in.InstanceID, in.Generation, in.KnowsEpochs)
}

// writeOffsets writes a record for each valid row, and answers for each row. If may refuses one, all are refused, as in Kafka. All records share one
// allocation.
func (m *Machine) writeOffsets(t machine.Ticket, group string, rows []CommitOffset, expire kafkaproto.Timestamp, may mayCommit) {
	out := make([]OffsetCommitAnswer, len(rows))
	records, size := 0, 0
	for i := range rows {
		r := &rows[i]
		out[i] = OffsetCommitAnswer{Topic: r.Topic, Partition: r.Partition}
		if isTooLong(r.Metadata, m.o.MaxMetadataBytes) || len(r.Topic) > longestString {
			out[i].Err = kafkaproto.ErrOffsetMetadataTooLarge
			continue
		}
		if may != nil {
			if err := may(r.TopicID, r.Partition); err != nil {
				m.step.Answer(t, nil, err)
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
		m.step.Answer(t, nil, kafkaproto.ErrInvalidCommitOffsetSize)
		return
	}
	m.step.Answer(t, out, nil)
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
	c := committed{offset: row.Offset, leaderEpoch: row.LeaderEpoch, at: stamp(m.step.Now), expire: expire, topicID: row.TopicID}
	if row.Metadata != nil {
		c.metadata = *row.Metadata
	}
	if row.Timestamp != nil {
		c.at = *row.Timestamp
	}
	return appendOffset(buf, group, row.Topic, row.Partition, &c)
}

// isTooLong compares the length of metadata as Java counts it: in UTF-16 units, of which there are never more than bytes in UTF-8.
func isTooLong(metadata *string, most int) bool {
	switch {
	case metadata == nil:
		return false
	case len(*metadata) > longestString:
		return true
	case len(*metadata) <= most:
		return false
	}
	units := 0
	for s := *metadata; s != ""; {
		r, n := utf8.DecodeRuneInString(s)
		units += max(utf16.RuneLen(r), 1)
		s = s[n:]
	}
	return units > most
}
