package broker

// Changes to topics and configs, and deletions of records, groups and offsets, are written to the node's log with their principal,
// whether or not an audit log is configured. The active controller logs deletions of metadata (controller/deletions.go).

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/audit"
)

// changeMessages has the log message of each API whose changes are logged.
var changeMessages = map[kmsg.Key]string{
	kmsg.CreateTopics:              "topic created",
	kmsg.CreatePartitions:          "partitions added",
	kmsg.AlterConfigs:              "config changed",
	kmsg.IncrementalAlterConfigs:   "config changed",
	kmsg.AlterPartitionAssignments: "reassignment requested",
	kmsg.UpdateFeatures:            "feature level changed",
}

// deletionMessages has the log message of each API with which a leader or a coordinator deletes something.
var deletionMessages = map[kmsg.Key]string{
	kmsg.DeleteRecords:           "records deleted",
	kmsg.DeleteGroups:            "group deleted",
	kmsg.OffsetDelete:            "offsets deleted",
	kmsg.DeleteShareGroupOffsets: "offsets deleted",
}

// logDeletions logs all events of one request that succeeded, or whose replication timed out.
func logDeletions(log *slog.Logger, message string, events []audit.Event) {
	for _, e := range events {
		attrs := []any{"resource", e.Resource, "detail", e.Detail, "principal", e.Principal, "host", e.Host}
		switch e.Code {
		case "":
			log.Info(message, attrs...)
		case kafkaproto.ErrRequestTimedOut.Name, kafkaproto.ErrCoordinatorNotAvailable.Name:
			log.Warn("deletion may have taken effect", append([]any{"deletion", message, "error", e.Code}, attrs...)...)
		}
	}
}

const maxLoggedChanges = 100 // per request

// logChanges logs the events of one request that succeeded. They contain no secrets.
func logChanges(log *slog.Logger, message string, events []audit.Event) {
	count := 0
	for _, e := range events {
		if e.Event != audit.Changed || e.Code != "" {
			continue
		}
		if count++; count <= maxLoggedChanges {
			log.Info(message, "resource", e.Resource, "detail", e.Detail, "principal", e.Principal, "host", e.Host)
		}
	}
	if count > maxLoggedChanges {
		log.Info(message, "omitted", count-maxLoggedChanges, "principal", events[0].Principal, "host", events[0].Host)
	}
}
