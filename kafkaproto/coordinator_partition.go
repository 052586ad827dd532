package kafkaproto

import (
	"math"
	"strconv"
	"unicode/utf16"
)

// CoordinatorPartition is the partition of a coordinators' topic that holds a group or a transactional id: the absolute value of
// Java's String.hashCode (over UTF-16) modulo the number of partitions. As in Kafka's Utils.abs the least number counts as 0.
func CoordinatorPartition(id string, partitions int32) int32 {
	if partitions <= 0 {
		return 0
	}
	var h int32
	for _, r := range id {
		if r >= 0x10000 {
			hi, lo := utf16.EncodeRune(r)
			h = 31*h + int32(hi)
			r = lo
		}
		h = 31*h + int32(r)
	}
	switch {
	case h == math.MinInt32:
		return 0
	case h < 0:
		h = -h
	}
	return h % partitions
}

// ShareKey names a partition in a share group, as FindCoordinator and the hash that selects its share coordinator have it.
func ShareKey(group string, topic TopicID, partition int32) string {
	return group + ":" + topic.String() + ":" + strconv.Itoa(int(partition))
}
