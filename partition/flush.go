package partition

import (
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/log"
)

// The flush policy determines which position of a log (kafkaproto.Positions) counts. A record that is in the file
// survives kill -9, and a durable one survives a power failure.
//
//	policy     acks=1 completes when       acks=all completes, and consumers see the record,
//	           the leader has the record   when all in-sync replicas have it
//	always     durable                     durable
//	interval   in the file                 in the file; each log is synced after an interval
//	never      in the file                 in the file; the operating system decides when to sync, as with Kafka
//
// The leader's policy at the moment of the acknowledgement applies. For followers with a different policy, see
// follower_report.go. Transaction markers and the records of coordinators are acknowledged like acks=all. acks=0 gets
// no response.
//
// The code checks only replication.Rules.Durable, which is set for the policy "always". A topic uses "always" with
// flush.messages=1, "interval" with flush.ms, and otherwise the broker's log.flush.policy.

// FlushPolicy returns the value of log.flush.policy. The storage engines must be opened with the same policy as the
// Manager. Under "always", the Manager acknowledges an append when the engine reports it as synced, and only an engine
// with that policy syncs promptly.
func FlushPolicy(c *config.Config) log.FlushPolicy {
	switch c.String("log.flush.policy") {
	case "interval":
		return log.FlushInterval
	case "never":
		return log.FlushNever
	default:
		return log.FlushAlways
	}
}

// durable reports whether only synced records count under a policy.
func durable(p log.FlushPolicy) bool { return p == log.FlushAlways }
