package compat

// Helpers with which a test mixes packed and unpacked batches. Its producer must not use LZ4.

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// mixedBatches makes a producer compress every third batch with Snappy, and leave the others to the leader.
func mixedBatches() kgo.Opt {
	snappy, _ := kgo.DefaultCompressor(kgo.SnappyCompression()) // the codec is valid
	return kgo.WithCompressor(&everyThird{Compressor: snappy})
}

type everyThird struct {
	kgo.Compressor
	batches atomic.Int64
}

func (c *everyThird) Compress(dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	if c.batches.Add(1)%3 != 0 {
		return src, kgo.CodecNone
	}
	return c.Compressor.Compress(dst, src, flags...)
}

// hasPacked reports whether any of the brokers has packed a batch of the topic since it started.
func hasPacked(topic string, brokers ...*broker) bool {
	sample := fmt.Sprintf("streambus_topic_packing_saved_bytes_total{topic=%q} ", topic)
	for _, b := range brokers {
		if _, value, ok := strings.Cut(b.metricsPage(), sample); ok && !strings.HasPrefix(value, "0\n") {
			return true
		}
	}
	return false
}

func expectPacked(t testing.TB, topic string, brokers ...*broker) {
	t.Helper()
	if !againstKafka && !hasPacked(topic, brokers...) {
		t.Errorf("no batch of %s was packed", topic)
	}
}

// arrivedPacked reports whether a consumer has received the record's batch as the leader stores it.
func arrivedPacked(r *kgo.Record) bool { return r.Attrs.CompressionType() == uint8(kgo.CodecLz4) }
