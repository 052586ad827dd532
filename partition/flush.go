package partition

import (
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/log"
)

// What the flush policies mean, in the terms of kafkaproto.Positions. A record that is in the file survives kill -9, and a durable one
// survives a power failure.
//
//	policy     acks=1 is answered when     acks=all is answered, and consumers see the record,
//	           the leader has the record   when all in-sync replicas have it
//	always     durable                     durable
//	interval   in the file                 in the file; each log is synced after an interval
//	never      in the file                 in the file; the operating system decides when to sync, as with Kafka
//
// The policy is the leader's at the moment of the answer. For followers with another one, see follower_report.go. Transaction markers and
// the records of coordinators are acknowledged like acks=all.
//
// acks=0 gets no response. The code checks only replication.Rules.Durable, which is set for the policy "always". A topic uses "always" with
// flush.messages=1, "interval" with flush.ms, and otherwise the broker's log.flush.policy.

// FlushPolicy reads log.flush.policy. The engines must be opened with the same policy that the Manager has: the Manager answers an
// append when the engine tells that it is flushed, which it does in time only under always.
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

// durable says whether only flushed records count.
func durable(p log.FlushPolicy) bool { return p == log.FlushAlways }
