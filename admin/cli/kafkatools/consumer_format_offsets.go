package kafkatools

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

// commitFormat appends a record of __consumer_offsets that holds a committed offset. value is nil for a tombstone.
type commitFormat func(dst []byte, key *kmsg.OffsetCommitKey, value *kmsg.OffsetCommitValue) ([]byte, error)

// commitFormats are Kafka's formatters of committed offsets. Kafka 4.0 removed the second, which older runbooks name.
var commitFormats = map[string]commitFormat{
	"OffsetsMessageFormatter":                      appendCommitJSON,
	"GroupMetadataManager$OffsetsMessageFormatter": appendCommitLine,
}

const (
	maxCommitKeyType      = 1
	maxCommitValueVersion = 4
)

// append skips the records of other types, such as group metadata.
func (format commitFormat) append(dst []byte, r *kgo.Record) ([]byte, error) {
	if r.Key == nil || len(r.Key) >= 2 && binary.BigEndian.Uint16(r.Key) > maxCommitKeyType {
		return dst, nil
	}
	var key kmsg.OffsetCommitKey
	var value *kmsg.OffsetCommitValue
	err := key.ReadFrom(r.Key)
	if err == nil && r.Value != nil {
		value = &kmsg.OffsetCommitValue{}
		if err = value.ReadFrom(r.Value); value.Version < 0 || value.Version > maxCommitValueVersion {
			err = fmt.Errorf("unsupported value version %d", value.Version)
		}
	}
	if err != nil {
		return dst, javaError{"java.lang.RuntimeException", fmt.Sprintf("Could not read record at offset %d due to: %v", r.Offset, err)}
	}
	return format(dst, &key, value)
}

// appendCommitJSON writes no line break, like Kafka.
func appendCommitJSON(dst []byte, key *kmsg.OffsetCommitKey, value *kmsg.OffsetCommitValue) ([]byte, error) {
	type keyData struct {
		Group     string `json:"group"`
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
	}
	type valueData struct {
		Offset          int64  `json:"offset"`
		LeaderEpoch     *int32 `json:"leaderEpoch,omitempty"`
		Metadata        string `json:"metadata"`
		CommitTimestamp int64  `json:"commitTimestamp"`
		ExpireTimestamp *int64 `json:"expireTimestamp,omitempty"`
		TopicID         string `json:"topicId,omitempty"`
	}
	type part struct {
		Type    *int16 `json:"type,omitempty"`
		Version *int16 `json:"version,omitempty"`
		Data    any    `json:"data"`
	}
	record := map[string]*part{"key": {Type: &key.Version, Data: keyData{key.Group, key.Topic, key.Partition}}, "value": nil}
	if value != nil {
		data := valueData{Offset: value.Offset, Metadata: value.Metadata, CommitTimestamp: value.CommitTimestamp}
		if value.Version >= 3 {
			data.LeaderEpoch = &value.LeaderEpoch
		}
		if value.Version == 1 {
			data.ExpireTimestamp = &value.ExpireTimestamp
		}
		if value.TopicID != [16]byte{} {
			data.TopicID = kafkaproto.TopicID(value.TopicID).String()
		}
		record["value"] = &part{Version: &value.Version, Data: data}
	}
	out := bytes.NewBuffer(dst)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(record)
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), err
}

func appendCommitLine(dst []byte, key *kmsg.OffsetCommitKey, value *kmsg.OffsetCommitValue) ([]byte, error) {
	dst = fmt.Appendf(dst, "[%s,%s,%d]::", operations.EscapeControl(key.Group), operations.EscapeControl(key.Topic), key.Partition)
	if value == nil {
		return append(dst, "NULL\n"...), nil
	}
	epoch, expiry := "Optional.empty", "None"
	if value.LeaderEpoch >= 0 {
		epoch = fmt.Sprintf("Optional[%d]", value.LeaderEpoch)
	}
	if value.ExpireTimestamp >= 0 {
		expiry = fmt.Sprintf("Some(%d)", value.ExpireTimestamp)
	}
	return fmt.Appendf(dst, "OffsetAndMetadata(offset=%d, leaderEpoch=%s, metadata=%s, commitTimestamp=%d, expireTimestamp=%s)\n",
		value.Offset, epoch, operations.EscapeControl(value.Metadata), value.CommitTimestamp, expiry), nil
}
