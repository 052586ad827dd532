// Package kafkatest generates Apache Kafka's on-disk files, for tests that need many or corrupt directories. It starts no broker; compat-tests
// covers files written by Kafka itself. Start reading at Files.
package kafkatest

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"path"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/kafkaproto"
)

// Fields encodes values in the protocol's flexible format. An int is an unsigned varint, and bytes stay as they are.
func Fields(values ...any) (out []byte) {
	for _, value := range values {
		switch v := value.(type) {
		case int:
			out = kbin.AppendUvarint(out, uint32(v))
		case int16:
			out = kbin.AppendInt16(out, v)
		case int32:
			out = kbin.AppendInt32(out, v)
		case int64:
			out = kbin.AppendInt64(out, v)
		case float64:
			out = kbin.AppendFloat64(out, v)
		case string:
			out = kbin.AppendCompactString(out, v)
		case []byte:
			out = append(out, v...)
		case kafkaproto.TopicID:
			out = append(out, v[:]...)
		case []int32:
			out = kbin.AppendCompactArrayLen(out, len(v))
			for _, n := range v {
				out = kbin.AppendInt32(out, n)
			}
		default:
			panic(fmt.Sprintf("kafkatest: a field of type %T", v))
		}
	}
	return out
}

// Record is a metadata record of version 0 without tagged fields.
func Record(kind int, fields ...any) []byte { return Fields(1, kind, 0, Fields(fields...), 0) }

// ID makes an id of a name.
func ID(name string) (id kafkaproto.TopicID) {
	copy(id[:], name)
	return id
}

// Feature is the record of a feature's level.
func Feature(name string, level int16) []byte { return Record(12, name, level) }

// Broker is the registration of a fenced broker with one of its directories.
func Broker(id int32, epoch int64, directory string) []byte {
	return Fields(1, 0, 3, id, 0, ID("process"), epoch, 1, 1, 0, 1, 0, 1, 0, 17, 2, ID(directory))
}

// Topic returns the records of a topic with one partition, which has no leader.
func Topic(name string, epoch int32, replicas, isr []int32) [][]byte {
	return [][]byte{Record(2, name, ID(name)), Record(3, int32(0), ID(name), replicas, isr, 1, 1, int32(-1), epoch, epoch)}
}

// Batch has a record for each value. producer is -1, or that of a transaction.
func Batch(base kafkaproto.Offset, epoch kafkaproto.LeaderEpoch, producer kafkaproto.ProducerID, values ...[]byte) kafkaproto.Batch {
	bb := kafkaproto.NewBuilder()
	if bb.BaseOffset, bb.LeaderEpoch = base, epoch; producer >= 0 {
		bb.ProducerID, bb.ProducerEpoch, bb.BaseSequence, bb.Transactional = producer, 0, int32(base), true
	}
	for _, v := range values {
		bb.Append(kafkaproto.Record{Timestamp: Time, Key: v, Value: v})
	}
	b, _ := bb.Batch() // only compression can fail
	return b
}

// Time is that of all records: in 2100, so that none expires.
const Time = 4102444800000

// Snapshot is a .checkpoint file with some metadata records.
func Snapshot(records ...[]byte) []byte {
	footer := kafkaproto.NewBuilder()
	footer.Control = true
	footer.Append(kafkaproto.Record{Key: Fields(int16(0), int16(4)), Value: Fields(int16(0), 0)})
	b, _ := footer.Batch()
	return slices.Concat(Batch(0, 1, -1, records...), b)
}

// ProducerSnapshot is a .snapshot file with one producer, whose last batch has one record.
func ProducerSnapshot(producer, lastOffset, txnStart int64) []byte {
	body := Fields(int32(1), producer, int16(0), int32(lastOffset), lastOffset, int32(0), int64(Time), int32(0), txnStart)
	return Fields(int16(1), int32(crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))), body)
}

// Files are contents by their paths.
type Files map[string][]byte

// AddDirectory adds one of log.dirs, as a Kafka leaves it that was stopped.
func (f Files) AddDirectory(dir string, node int32) {
	f[dir+"/meta.properties"] = fmt.Appendf(nil, "version=1\ncluster.id=the-cluster\nnode.id=%d\ndirectory.id=%s\n", node, ID(dir))
	f[dir+"/.kafka_cleanshutdown"], f[dir+"/recovery-point-offset-checkpoint"] = nil, nil
}

// AddSegment adds a closed segment with its indexes.
func (f Files) AddSegment(log string, batches ...kafkaproto.Batch) {
	name := fmt.Sprintf("%s/%020d", log, batches[0].BaseOffset())
	f[name+".log"], f[name+".index"], f[name+".timeindex"] = slices.Concat(batches...), nil, Fields(int64(Time), int32(0))
}

// AddMetadata adds a metadata log with a batch for each record.
func (f Files) AddMetadata(dir string, records ...[]byte) {
	var batches []kafkaproto.Batch
	for i, r := range records {
		batches = append(batches, Batch(kafkaproto.Offset(i), 1, -1, r))
	}
	f.AddSegment(dir+"/__cluster_metadata-0", batches...)
}

// Disk is where Files are written.
type Disk interface {
	MkdirAll(dir string) error
	WriteFileAtomic(name string, data []byte) error
}

// Write writes all files.
func (f Files) Write(to Disk) error {
	for name, data := range f {
		if err := cmp.Or(to.MkdirAll(path.Dir(name)), to.WriteFileAtomic(name, data)); err != nil {
			return err
		}
	}
	return nil
}
