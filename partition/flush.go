package partition

import (
	"math"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/log"
)

// The flush policy determines which position of a log (kafkaproto.Positions) counts. A record that is in the file
// survives kill -9, and a durable one survives a power failure.
//
//	policy     acks=1 completes when       acks=all completes, and consumers see the record,
//	           the leader has the record   when all in-sync replicas have it
//	always     durable                     durable
//	adaptive   in the file while replication protects the record, and otherwise durable (adaptive.go)
//	interval   in the file                 in the file; each log is synced after an interval
//	never      in the file                 in the file; the operating system decides when to sync, as with Kafka
//
// The leader's policy at the moment of the acknowledgement applies. For followers with a different policy, see
// follower_report.go. Transaction markers and the records of coordinators are acknowledged like acks=all. acks=0 gets
// no response.
//
// replication.Rules.Durable is set for "always" and "adaptive", and the logs of both have log.FlushAlways.

// topicFlushPolicy returns the name of a topic's policy, and the interval that the topic sets, or 0. The first of these decides:
//
//  1. flush.messages=1 selects "always".
//  2. The topic's own flush.policy.
//  3. The topic's own flush.ms selects "interval". The broker's log.flush.interval.ms does not, because it is a parameter of that policy.
//  4. The broker's log.flush.policy.
func topicFlushPolicy(c *config.TopicConfig, overrides map[string]string) (policy string, interval time.Duration) {
	_, ownPolicy := overrides["flush.policy"]
	_, ownInterval := overrides["flush.ms"]
	switch {
	case c.FlushMessages == 1:
		return "always", 0
	case !ownInterval || c.FlushInterval == math.MaxInt64:
		return c.FlushPolicy, 0
	case ownPolicy:
		return c.FlushPolicy, c.FlushInterval
	}
	return "interval", c.FlushInterval
}

// FlushPolicy returns the storage engines' policy for the current value of log.flush.policy. The Manager gives each log its topic's.
func FlushPolicy(c *config.Config) log.FlushPolicy {
	return logFlushPolicy(c.String("log.flush.policy"))
}

func logFlushPolicy(name string) log.FlushPolicy {
	switch name {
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
