package tier

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// ManifestName is the name of a log's manifest, relative to LogPrefix.
const ManifestName = "manifest"

// LogFolder is the folder that holds all logs, relative to the cluster's prefix.
const LogFolder = "log/"

// LogPrefix returns the prefix of a log's objects, relative to the cluster's prefix.
func LogPrefix(log kafkaproto.TopicPartition) string {
	return fmt.Sprintf(LogFolder+"%s/%d/", hex.EncodeToString(log.Topic[:]), log.Partition)
}

// Name is the name of an object or page, relative to LogPrefix. Random differs for each, so a name is never reused for
// other records.
type Name struct {
	First  kafkaproto.Offset      // first offset of its range
	Epoch  kafkaproto.LeaderEpoch // epoch of the leader that wrote it
	Random uint64
	Page   bool
}

const pageSuffix = ".page"

// String formats the name. The offset is padded to 20 digits, so that listings are in offset order.
func (n Name) String() string {
	s := fmt.Sprintf("%020d-%d-%016x", n.First, n.Epoch, n.Random)
	if n.Page {
		s += pageSuffix
	}
	return s
}

// ParseName is the inverse of Name.String. It rejects any other spelling.
func ParseName(s string) (Name, bool) {
	var n Name
	text, page := strings.CutSuffix(s, pageSuffix)
	if _, err := fmt.Sscanf(text, "%d-%d-%x", &n.First, &n.Epoch, &n.Random); err != nil {
		return Name{}, false
	}
	n.Page = page
	return n, n.String() == s
}
