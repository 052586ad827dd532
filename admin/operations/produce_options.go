package operations

import (
	"hash/crc32"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Names that --compression, --partitioner and --acks accept; for completion and help.
var (
	Compressions = []string{"none", "gzip", "snappy", "lz4", "zstd"}
	Partitioners = []string{"kafka", "sticky", "round-robin", "crc32"}
	AcksValues   = []string{"all", "1", "0"}
)

// stickyBytes is the number of bytes that go to one partition before records without a key go to the next one. Kafka's producer
// does the same since 3.3 (KIP-794).
const stickyBytes = 64 << 10

func producerOptions(o SendOptions) ([]kgo.Opt, error) {
	codec, err := compression(o.Compression)
	if err != nil {
		return nil, err
	}
	partitioner, err := partitioner(o.Partitioner)
	if err != nil {
		return nil, err
	}
	acks, err := acks(o.Acks)
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(o.Topic),
		kgo.ProducerBatchCompression(codec), kgo.RecordPartitioner(pinned{partitioner}), kgo.RequiredAcks(acks),
		kgo.ProducerLinger(o.Linger), kgo.ProducerBatchMaxBytes(o.BatchBytes),
		kgo.MaxBufferedBytes(64 << 20),
	}
	if o.Idempotence && o.Acks != "all" && o.Acks != "-1" {
		return nil, Usagef("an idempotent producer needs --acks all: add --idempotence=false")
	}
	if !o.Idempotence {
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	}
	return opts, nil
}

func compression(name string) (kgo.CompressionCodec, error) {
	switch name {
	case "none":
		return kgo.NoCompression(), nil
	case "gzip":
		return kgo.GzipCompression(), nil
	case "snappy":
		return kgo.SnappyCompression(), nil
	case "lz4":
		return kgo.Lz4Compression(), nil
	case "zstd":
		return kgo.ZstdCompression(), nil
	}
	return kgo.CompressionCodec{}, UnknownName("compression", name, Compressions)
}

func partitioner(name string) (kgo.Partitioner, error) {
	switch name {
	case "kafka":
		return kgo.UniformBytesPartitioner(stickyBytes, true, true, nil), nil
	case "sticky":
		return kgo.StickyKeyPartitioner(nil), nil
	case "round-robin":
		return kgo.RoundRobinPartitioner(), nil
	case "crc32": // librdkafka's default, so keys map as in kcat
		return kgo.StickyKeyPartitioner(func(key []byte, n int) int {
			return int(crc32.ChecksumIEEE(key) % uint32(n))
		}), nil
	}
	return nil, UnknownName("partitioner", name, Partitioners)
}

func acks(name string) (kgo.Acks, error) {
	switch name {
	case "all", "-1":
		return kgo.AllISRAcks(), nil
	case "1":
		return kgo.LeaderAck(), nil
	case "0":
		return kgo.NoAck(), nil
	}
	return kgo.Acks{}, UnknownName("acks", name, AcksValues)
}

func UnknownName(what, name string, known []string) error {
	return Usagef("unknown %s %q (allowed: %s)", what, name, strings.Join(known, ", "))
}

// pinned sends a record that names a partition to that partition. For the others, which have partition -1, it delegates to the inner
// partitioner.
type pinned struct{ inner kgo.Partitioner }

func (p pinned) ForTopic(topic string) kgo.TopicPartitioner {
	inner := p.inner.ForTopic(topic)
	t := &pinnedTopic{TopicPartitioner: inner}
	t.onNewBatch, _ = inner.(kgo.TopicPartitionerOnNewBatch)
	if backup, ok := inner.(kgo.TopicBackupPartitioner); ok {
		return &pinnedBackupTopic{pinnedTopic: t, backup: backup}
	}
	return t
}

type pinnedTopic struct {
	kgo.TopicPartitioner
	onNewBatch kgo.TopicPartitionerOnNewBatch // nil if the inner partitioner has no such method
}

func (t *pinnedTopic) RequiresConsistency(r *kgo.Record) bool {
	return r.Partition >= 0 || t.TopicPartitioner.RequiresConsistency(r)
}

func (t *pinnedTopic) Partition(r *kgo.Record, n int) int {
	if r.Partition >= 0 {
		return int(r.Partition)
	}
	return t.TopicPartitioner.Partition(r, n)
}

func (t *pinnedTopic) OnNewBatch() {
	if t.onNewBatch != nil {
		t.onNewBatch.OnNewBatch()
	}
}

type pinnedBackupTopic struct {
	*pinnedTopic
	backup kgo.TopicBackupPartitioner
}

func (t *pinnedBackupTopic) PartitionByBackup(r *kgo.Record, n int, backup kgo.TopicBackupIter) int {
	if r.Partition >= 0 {
		return int(r.Partition)
	}
	return t.backup.PartitionByBackup(r, n, backup)
}
