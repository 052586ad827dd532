package log

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// QuarantinedLog describes a log that Engine.Quarantine has put aside. Engine.DeleteLogs ends its quarantine early.
type QuarantinedLog struct {
	ID         kafkaproto.TopicPartition
	Since      time.Time
	Start, End kafkaproto.Offset // of the records on this disk
	Bytes      int64
}

// DescribeQuarantined describes one of Stats.Quarantined. It returns false if the engine has no such log in quarantine.
func DescribeQuarantined(id kafkaproto.TopicPartition, e *Engine) (QuarantinedLog, bool) {
	l := e.lookup(id)
	if l == nil {
		return QuarantinedLog{}, false
	}
	q := QuarantinedLog{ID: id, Bytes: l.Size()}
	l.mu.Lock()
	defer l.mu.Unlock()
	q.Since = time.UnixMilli(l.quarantined)
	q.Start = l.start
	q.End = l.written
	return q, l.quarantined != 0
}
