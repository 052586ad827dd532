package kafkaimport

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// LogName names a partition as Kafka's directories and checkpoints do.
type LogName struct {
	Topic     string
	Partition int32
}

func (n LogName) String() string { return fmt.Sprintf("%s-%d", n.Topic, n.Partition) }

// ParseLogName reads the name of a log's directory. It returns false for anything else, also for logs that Kafka does not serve, whose
// names end in -delete, -future or -stray.
func ParseLogName(name string) (LogName, bool) {
	dash := strings.LastIndexByte(name, '-')
	partition, err := strconv.ParseUint(name[dash+1:], 10, 31)
	if dash < 1 || err != nil {
		return LogName{}, false
	}
	return LogName{name[:dash], int32(partition)}, true
}

const offsetDigits = 20

// FileName is the name of a segment, or of another file of a log that is named after an offset.
func FileName(offset kafkaproto.Offset, suffix string) string {
	return fmt.Sprintf("%0*d%s", offsetDigits, offset, suffix)
}

// ParseFileName is the reverse of FileName.
func ParseFileName(name string) (offset kafkaproto.Offset, suffix string, ok bool) {
	if len(name) <= offsetDigits {
		return 0, "", false
	}
	n, err := strconv.ParseUint(name[:offsetDigits], 10, 63)
	return kafkaproto.Offset(n), name[offsetDigits:], err == nil
}

// ParseSnapshotName reads the name of a snapshot of the metadata: where it ends, and the epoch of its last record.
func ParseSnapshotName(name string) (end kafkaproto.Offset, epoch kafkaproto.LeaderEpoch, ok bool) {
	end, suffix, named := ParseFileName(name)
	digits, isSnapshot := strings.CutSuffix(strings.TrimPrefix(suffix, "-"), ".checkpoint")
	n, err := strconv.ParseUint(digits, 10, 31)
	return end, kafkaproto.LeaderEpoch(n), named && isSnapshot && err == nil
}
