package tier

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// ManifestName is that of a log's manifest, below LogPrefix.
const ManifestName = "manifest"

// LogFolder is below the cluster's prefix, and has all logs.
const LogFolder = "log/"

// LogPrefix is where a log's objects lie, below the cluster's prefix.
func LogPrefix(log kafkaproto.TopicPartition) string {
	return fmt.Sprintf(LogFolder+"%s/%d/", hex.EncodeToString(log.Topic[:]), log.Partition)
}

// Name is that of an object or a page, below LogPrefix. None is ever used for other records: Random differs for each.
type Name struct {
	First  kafkaproto.Offset      // of its range
	Epoch  kafkaproto.LeaderEpoch // of the leader that wrote it
	Random uint64
	Page   bool
}

const pageSuffix = ".page"

// String has the offset in 20 digits, so a listing is in the log's order.
func (n Name) String() string {
	s := fmt.Sprintf("%020d-%d-%016x", n.First, n.Epoch, n.Random)
	if n.Page {
		s += pageSuffix
	}
	return s
}

// ParseName reads what String returns, and nothing else.
func ParseName(s string) (Name, bool) {
	var n Name
	text, page := strings.CutSuffix(s, pageSuffix)
	if _, err := fmt.Sscanf(text, "%d-%d-%x", &n.First, &n.Epoch, &n.Random); err != nil {
		return Name{}, false
	}
	n.Page = page
	return n, n.String() == s
}
