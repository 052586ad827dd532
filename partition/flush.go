package partition

import (
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/log"
)

// What the flush policies mean. "Written" is in the operating system's page cache, which survives the end of the process;
// "flushed" is on the disk, which survives a power cut.
//
//	policy     acks=1 is answered   acks=all is answered, and consumers see records,
//	           when the leader has  when all in-sync replicas have
//	always     flushed              flushed
//	interval   written              written; each log is flushed after an interval
//	never      written              written; the operating system decides when to flush, as with Kafka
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
