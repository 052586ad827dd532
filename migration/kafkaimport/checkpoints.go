package kafkaimport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// A checkpoint is a text: a line with the version 0, a line with the number of entries, and a line of words for each entry.

func checkpointEntries(data []byte, words int) ([][]string, error) {
	all := strings.Fields(string(data))
	if len(all) == 0 {
		return nil, nil // Kafka creates the file empty
	}
	if len(all) < 2 || all[0] != "0" || (len(all)-2)%words != 0 || all[1] != strconv.Itoa((len(all)-2)/words) {
		return nil, damaged("not a complete version 0 checkpoint")
	}
	return slices.Collect(slices.Chunk(all[2:], words)), nil
}

// Offsets is a checkpoint of a log directory, such as log-start-offset-checkpoint.
type Offsets map[LogName]kafkaproto.Offset

// ReadOffsets reads such a file. The error is ErrDamaged.
func ReadOffsets(data []byte) (Offsets, error) {
	entries, err := checkpointEntries(data, 3)
	offsets := Offsets{}
	for _, e := range entries {
		partition, offset, err := parseNumberAndOffset(e[1], e[2])
		if err != nil {
			return Offsets{}, err
		}
		offsets[LogName{e[0], partition}] = offset
	}
	return offsets, err
}

func parseNumberAndOffset(number, offset string) (int32, kafkaproto.Offset, error) {
	n, numberErr := strconv.ParseInt(number, 10, 32)
	o, offsetErr := strconv.ParseInt(offset, 10, 64)
	if numberErr != nil || offsetErr != nil {
		return 0, 0, damaged("%q and %q are not two numbers", number, offset)
	}
	return int32(n), kafkaproto.Offset(o), nil
}

// Encode returns the file.
func (o Offsets) Encode() []byte {
	data := fmt.Appendf(nil, "0\n%d\n", len(o))
	inOrder := func(a, b LogName) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	}
	for _, name := range slices.SortedFunc(maps.Keys(o), inOrder) {
		data = fmt.Appendf(data, "%s %d %d\n", name.Topic, name.Partition, o[name])
	}
	return data
}

// EpochStart is the offset at which a leader epoch begins.
type EpochStart struct {
	Epoch kafkaproto.LeaderEpoch
	Start kafkaproto.Offset
}

// Epochs is a log's leader-epoch-checkpoint. Epochs and offsets rise.
type Epochs []EpochStart

// ReadEpochs reads that file. The error is ErrDamaged.
func ReadEpochs(data []byte) (epochs Epochs, err error) {
	entries, err := checkpointEntries(data, 2)
	for _, e := range entries {
		epoch, start, err := parseNumberAndOffset(e[0], e[1])
		if err != nil {
			return nil, err
		}
		epochs = epochs.With(kafkaproto.LeaderEpoch(epoch), start)
	}
	return epochs, err
}

// With adds the epoch of a batch, if it is later than all.
func (e Epochs) With(epoch kafkaproto.LeaderEpoch, start kafkaproto.Offset) Epochs {
	if epoch < 0 || len(e) > 0 && epoch <= e[len(e)-1].Epoch {
		return e
	}
	return append(e.Below(start), EpochStart{epoch, start})
}

// Below returns the epochs that begin below an offset.
func (e Epochs) Below(end kafkaproto.Offset) Epochs {
	for len(e) > 0 && e[len(e)-1].Start >= end {
		e = e[:len(e)-1]
	}
	return e
}

// Encode returns the file.
func (e Epochs) Encode() []byte {
	data := fmt.Appendf(nil, "0\n%d\n", len(e))
	for _, entry := range e {
		data = fmt.Appendf(data, "%d %d\n", entry.Epoch, entry.Start)
	}
	return data
}

// ReadTopicID reads a log's partition.metadata. The error is ErrDamaged.
func ReadTopicID(data []byte) (kafkaproto.TopicID, error) {
	text, ok := strings.CutPrefix(strings.Join(strings.Fields(string(data)), " "), "version: 0 topic_id: ")
	id, err := kafkaproto.ParseTopicID(text)
	if !ok || err != nil {
		return id, damaged("no topic id of version 0")
	}
	return id, nil
}

// EncodeTopicID returns that file.
func EncodeTopicID(id kafkaproto.TopicID) []byte {
	return fmt.Appendf(nil, "version: 0\ntopic_id: %s", id)
}
