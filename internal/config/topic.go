package config

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// Values of message.timestamp.type.
const (
	CreateTime    = "CreateTime"
	LogAppendTime = "LogAppendTime"
)

// TopicConfig holds the effective values of a topic's properties. A duration below zero is no limit, and so is the
// largest duration (math.MaxInt64), which stands for all that is longer than 292 years, like Kafka's largest long.
type TopicConfig struct {
	CleanupDelete  bool // cleanup.policy contains delete
	CleanupCompact bool // cleanup.policy contains compact

	Retention      time.Duration // <0 keeps forever
	RetentionBytes int64         // of one partition; -1 has no limit
	SegmentBytes   int64         // of internal.segment.bytes, if that is set
	SegmentTime    time.Duration
	SegmentJitter  time.Duration // at most so much is taken off SegmentTime

	MaxMessageBytes             int    // of one batch
	MaxDecompressedMessageBytes int    // of one record of a compressed batch
	CompressionType             string // producer, uncompressed, gzip, snappy, lz4, zstd
	CompressionGzipLevel        int
	CompressionLz4Level         int
	CompressionZstdLevel        int

	TimestampType      string        // CreateTime or LogAppendTime
	LogAppendTime      bool          // TimestampType is LogAppendTime
	TimestampBeforeMax time.Duration // how far a CreateTime may lie behind the broker's clock
	TimestampAfterMax  time.Duration // how far it may lie ahead

	Packing           bool // packing.enable
	SampledValidation bool // message.validation is sampled; it applies only if CheckSampledValidation agrees

	MinInSyncReplicas int
	UncleanElection   bool

	FlushPolicy   string        // FlushMessages and FlushInterval may add flushes
	FlushMessages int64         // 1 flushes before every acknowledgement; math.MaxInt64 says nothing
	FlushInterval time.Duration // the largest says nothing

	DeleteRetention        time.Duration
	MinCompactionLag       time.Duration
	MaxCompactionLag       time.Duration
	MinCleanableDirtyRatio float64

	Tiering              TopicTiering
	DeadLetterQueueGroup bool // share groups may write dead letters to it

	LeaderThrottledReplicas   []string // partition:broker, or *
	FollowerThrottledReplicas []string
}

// TopicTiering says what of a topic is copied to the object store, and what stays on the disk besides.
type TopicTiering struct {
	Enable              bool
	CopyDisable         bool
	DeleteOnDisable     bool
	Diskless            bool          // the disk has only references to the records
	LocalRetention      time.Duration // Retention if local.retention.ms is -2
	LocalRetentionBytes int64         // RetentionBytes if local.retention.bytes is -2
	CopyLag             time.Duration // LocalRetention if remote.copy.lag.ms is -1
	CopyLagBytes        int64         // LocalRetentionBytes if remote.copy.lag.bytes is -1
}

// IgnoresValue reports whether a topic or broker property that is otherwise served has no effect with this value.
func IgnoresValue(name, value string) bool {
	if name != "flush.messages" && name != "log.flush.interval.messages" {
		return false
	}
	count, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	return err == nil && count > 1 && count < math.MaxInt64
}
