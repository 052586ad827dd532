package kafkaimport

import (
	"encoding/binary"

	"github.com/streambus/streambus/kafkaproto"
)

// ForKafka returns a batch as it goes back into Kafka's log, and may change b. epoch is the partition's leader epoch at the import; batches
// up to that epoch are Kafka's own, and stay as they are.
//
// Kafka goes on with its own epochs, which are lower than those of StreamBus. So no epoch of StreamBus may remain:
//   - The batch gets Kafka's last one. Followers would otherwise cut their logs at the wrong place.
//   - A marker gets coordinator epoch 0. Kafka's coordinator would otherwise be fenced, and the producer's next transaction never end.
//   - A committed offset gets none. Consumers would otherwise wait for that epoch, or reset their positions.
//   - The state of a share group gets 0. Kafka's leader would otherwise be fenced.
func ForKafka(topic string, b kafkaproto.Batch, epoch kafkaproto.LeaderEpoch) (kafkaproto.Batch, error) {
	if err := b.CheckCRC(); err != nil || b.PartitionLeaderEpoch() <= epoch {
		return b, err
	}
	b = b.Unpacked()
	b.SetPartitionLeaderEpoch(epoch)
	switch {
	case b.IsControl() && b.IsTransactional():
		return b.Patched(func(r kafkaproto.Record) { putInt32(r.Value, 2, 0) })
	case b.IsControl():
	case topic == kafkaproto.OffsetsTopic:
		return b.Patched(func(r kafkaproto.Record) {
			if isOffset, hasEpoch := versionOf(r.Key) <= 1, versionOf(r.Value) >= 3; isOffset && hasEpoch {
				putInt32(r.Value, 2+8, int32(kafkaproto.NoLeaderEpoch))
			}
		})
	case topic == kafkaproto.ShareGroupsTopic:
		return b.Patched(func(r kafkaproto.Record) {
			switch versionOf(r.Key) {
			case 0: // a snapshot
				putInt32(r.Value, 2+4+4, 0)
			case 1: // an update
				putInt32(r.Value, 2+4, 0)
			}
		})
	}
	return b, nil
}

// versionOf returns the version with which a coordinator's key or value begins, -1 for a tombstone.
func versionOf(data []byte) int {
	if len(data) < 2 {
		return -1
	}
	return int(binary.BigEndian.Uint16(data))
}

func putInt32(value []byte, at int, n int32) {
	if len(value) >= at+4 {
		binary.BigEndian.PutUint32(value[at:], uint32(n))
	}
}
