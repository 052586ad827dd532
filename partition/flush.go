package partition

import (
	"cmp"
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

// topicFlushPolicy returns the name of a topic's policy, and its interval, or 0 for the broker's.
//
// Only flush.policy can make a topic sync less than the broker does. As in Kafka, flush.messages and flush.ms add syncs:
// flush.messages=1 selects "always", and flush.ms turns "never" into "interval". flush.ms can exceed the broker's interval only where the
// topic itself selects "interval".
func topicFlushPolicy(broker *config.Config, c *config.TopicConfig, overrides map[string]string) (policy string, interval time.Duration) {
	_, ownPolicy := overrides["flush.policy"]
	switch {
	case c.FlushMessages == 1:
		return "always", 0
	case c.FlushInterval == math.MaxInt64 || durable(logFlushPolicy(c.FlushPolicy)):
		return c.FlushPolicy, 0
	case c.FlushPolicy == "interval" && !ownPolicy:
		return "interval", min(c.FlushInterval, cmp.Or(FlushInterval(broker), log.DefaultFlushInterval))
	}
	return "interval", c.FlushInterval
}

// FlushInterval returns the interval for log.flush.policy=interval. If none is configured it returns 0, which selects
// the engine's default, because Kafka's default is never to flush.
func FlushInterval(c *config.Config) time.Duration {
	if c.IsSet("log.flush.interval.ms") && c.Origin("log.flush.interval.ms") != config.OriginDefault {
		return c.Duration("log.flush.interval.ms")
	}
	if d := c.Duration("log.flush.scheduler.interval.ms"); d > 0 && d < log.DefaultFlushInterval {
		return d
	}
	return 0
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
