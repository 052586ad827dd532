package broker

// Changes to topics and configs are written to the node's log with their principal, whether or not an audit log is configured.

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security/audit"
)

// changeMessages has the log message of each API whose changes are logged. DeleteRecords is routine traffic of Kafka Streams.
var changeMessages = map[kmsg.Key]string{
	kmsg.CreateTopics:              "topic created",
	kmsg.DeleteTopics:              "topic deleted",
	kmsg.CreatePartitions:          "partitions added",
	kmsg.AlterConfigs:              "config changed",
	kmsg.IncrementalAlterConfigs:   "config changed",
	kmsg.AlterPartitionAssignments: "reassignment requested",
	kmsg.UpdateFeatures:            "feature level changed",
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
