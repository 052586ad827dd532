package controller

// The levels of metadata.version that Kafka 4.4 supports. StreamBus gates its own events by streambus.version instead,
// but tools and clients read these.
const (
	oldestMetadataVersion = 7  // 3.3-IV3
	newestMetadataVersion = 33 // 4.4-IV2
)

// metadataChangedAt lists the levels that introduced new kinds or versions of Kafka's metadata records.
var metadataChangedAt = []int16{7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33}

// metadataChanged reports whether Kafka's metadata records differ between two levels.
func metadataChanged(lower, higher int16) bool {
	for _, level := range metadataChangedAt {
		if lower < level && level <= higher {
			return true
		}
	}
	return false
}
